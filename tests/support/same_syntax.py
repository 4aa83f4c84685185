"""Shows which commits change only prose: `python tests/support/same_syntax.py COMMIT...` or `... BASE..HEAD`.

A commit changes only prose if every Python file that it touches has the same syntax tree as before, apart from
docstrings. Comments are not part of the tree. The exit status is 1 if any of the commits changes code.
"""

import ast
import subprocess
import sys


def without_docstrings(source: str) -> str:
    """Return a dump of the syntax tree without the statements that are only a string."""
    tree = ast.parse(source, "<commit>")
    for node in ast.walk(tree):
        if isinstance(getattr(node, "body", None), list):
            node.body = [statement for statement in node.body if not _is_docstring(statement)]
    return ast.dump(tree)


def _is_docstring(statement: ast.AST) -> bool:
    return isinstance(statement, ast.Expr) and type(getattr(statement.value, "value", None)) is str


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], capture_output=True, encoding="utf-8", check=True).stdout


def files_with_changed_code(commit: str) -> list[str]:
    changes = _git("diff", "--name-status", "--no-renames", f"{commit}^", commit, "--", "*.py", "*.pyi").splitlines()
    return [
        path
        for status, path in (line.split("\t") for line in changes)
        if status != "M"
        or without_docstrings(_git("show", f"{commit}^:{path}")) != without_docstrings(_git("show", f"{commit}:{path}"))
    ]


def main(revisions: list[str]) -> int:
    status = 0
    for line in _git("log", "--no-walk", "--format=%h %s", *revisions).splitlines():
        changed = files_with_changed_code(line.split()[0])
        print(f"{line}: " + (f"changes code in {', '.join(changed)}" if changed else "only prose"))
        status |= bool(changed)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
