"""Hot modules avoid code that mypyc silently miscompiles (docs/decisions/0031), and stale extensions are not used."""

import ast
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from local.compiling.build import hot_modules
from runtime import compiled

pytestmark = pytest.mark.integration


def is_bare_final_of_floats(constant: ast.AnnAssign) -> bool:
    members = constant.value.elts if isinstance(constant.value, ast.Tuple) else []
    has_floats = any(isinstance(node, ast.Constant) and isinstance(node.value, float) for node in members)
    return has_floats and ast.unparse(constant.annotation) == "Final"


def miscompiled_patterns(source: str) -> Iterator[str]:
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.AsyncFunctionDef):
            yield f"{function.name}: a coroutine"
        if isinstance(function, ast.AnnAssign) and is_bare_final_of_floats(function):
            yield f"{ast.unparse(function.target)}: a final tuple of floats without its type"
        if not isinstance(function, ast.FunctionDef):
            continue
        inside = list(ast.walk(function))[1:]
        caught = {
            (node.name, ast.dump(node.type)) for node in inside if isinstance(node, ast.ExceptHandler) and node.name
        }
        if len(dict(caught)) < len(caught):
            yield f"{function.name}: one name for exceptions of two types"
        closures = [node for node in inside if isinstance(node, ast.FunctionDef | ast.Lambda)]
        used = {node.id for closure in closures for node in ast.walk(closure) if isinstance(node, ast.Name)}
        if used & {node.name for node in closures if isinstance(node, ast.FunctionDef)}:
            yield f"{function.name}: a closure that uses another"


@pytest.mark.parametrize(
    "source",
    [
        "async def f(): pass",
        "BOUNDS: Final = (0.5, 1.0)",
        "def f():\n try: pass\n except A as e: pass\n except B as e: pass",
        "def f():\n def g(): pass\n return lambda: g()",
    ],
)
def test_checker_detects_each_code_pattern_that_mypyc_miscompiles(source: str) -> None:
    assert len(list(miscompiled_patterns(source))) == 1


def test_no_hot_path_module_uses_a_pattern_that_mypyc_miscompiles() -> None:
    sources = {name: (compiled.ROOT / f"{name.replace('.', '/')}.py").read_text() for name in hot_modules()}
    assert [f"{name}.{pattern}" for name, source in sources.items() for pattern in miscompiled_patterns(source)] == []


@pytest.mark.parametrize("changed", ["node/hot.py", "node/cold.py", "node/new.py", "manifest"])
def test_compiled_extensions_are_ignored_after_a_source_file_or_the_manifest_changes(
    tmp_path: Path, changed: str
) -> None:
    (tmp_path / "node").mkdir()
    for name in ("hot", "cold"):
        (tmp_path / "node" / f"{name}.py").write_text("A = 1\n")
    assert compiled.current_modules(tmp_path) == []
    manifest = compiled.folder_of(tmp_path) / compiled.MANIFEST
    manifest.parent.mkdir(parents=True)
    modules = ["node.hot"]
    manifest.write_text(json.dumps({"modules": modules, "fingerprint": compiled.fingerprint(tmp_path, modules)}))
    assert compiled.current_modules(tmp_path) == modules
    (manifest if changed == "manifest" else tmp_path / changed).write_text("A = 2\n")
    assert compiled.current_modules(tmp_path) == []


@pytest.mark.parametrize("is_changed", [False, True])
def test_compiled_extensions_are_checked_for_staleness_only_once_per_process(tmp_path: Path, is_changed: bool) -> None:
    source = tmp_path / "node" / "hot.py"
    source.parent.mkdir()
    source.write_text("A = 1\n")
    manifest = compiled.folder_of(tmp_path) / compiled.MANIFEST
    manifest.parent.mkdir(parents=True)
    modules = ["node.hot", "node.other"]
    manifest.write_text(json.dumps({"modules": modules, "fingerprint": compiled.fingerprint(tmp_path, modules)}))
    finder = compiled.ExtensionFinder(tmp_path)
    assert finder.find_spec("json", None) is None
    if is_changed:
        source.write_text("A = 2\n")
    assert (finder.find_spec("node.hot", None) is None) == is_changed
    # A process never mixes the two forms.
    source.write_text("A = 1\n" if is_changed else "A = 2\n")
    assert (finder.find_spec("node.other", None) is None) == is_changed
