"""The page runner detects mistakes in a page, reports their line, and leaves no process behind."""

from pathlib import Path

import pytest
from page_run import open_reader
from page_steps import PageError

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("block", "message"),
    [
        (
            "```sh\ntrue\ncat <<END\nfalse\nEND\ncat /nowhere\n```",
            r"page.md:6: exit status 1\n\$ cat /nowhere\n[^$]*No such file",
        ),
        ("```sh\necho port 8000\n```\n\n```text\nport 8001\n```", "page.md:2: the output is:\nport 8000\n"),
        ("```sh\necho 'open\n```", "page.md:2: the last command is incomplete"),
        ("```sh stays\necho done\n```\n\n```text\nready\n```", "page.md:2: terminal 1 shows\ndone"),
        # `read` waits until the child is no longer a shell.
        ("```sh\nread < <(exec python -uc 'import signal; print(); signal.pause()')\n```", "left running:\n.*pause"),
    ],
    ids=["failing command", "different output", "incomplete command", "foreground command exits", "leftover process"],
)
def test_runner_reports_a_broken_shell_example_in_a_doc_page(tmp_path: Path, block: str, message: str) -> None:
    page = tmp_path / "page.md"
    page.write_text(f"{block}\n", encoding="utf-8")
    with pytest.raises(PageError, match=message), open_reader(tmp_path) as reader:
        reader.follow(str(page))


def test_ctrl_c_stops_the_foreground_command_and_keeps_the_terminal_usable(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    # The command prints a line first, because a Ctrl-C would be lost if it arrived before the command had started.
    page.write_text(
        "```sh stays\nsh -c 'echo up; exec sleep 1000'\n```\n\n```text\nup\n```\n\n"
        "<!-- Ctrl-C -->\n\n```sh\necho on\n```\n\n```text\non\n```\n"
    )
    with open_reader(tmp_path) as reader:
        reader.follow(str(page))


def test_doc_examples_start_in_an_empty_project_directory(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "```python terminal=project\n# mine.py\n```\n\n```sh terminal=project\nls -A\n```\n\n```text\nmine.py\n```\n"
    )
    with open_reader(tmp_path) as reader:
        reader.follow(str(page))
