"""The runner of the pages itself: it finds what is wrong with a page, says where, and leaves nothing behind."""

from __future__ import annotations

from pathlib import Path

import pytest
from page_run import a_reader
from page_steps import PageFault

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("block", "said"),
    [
        (
            "```sh\ntrue\ncat <<END\nfalse\nEND\ncat /nowhere\n```",
            r"page.md:6: exit status 1\n\$ cat /nowhere\n[^$]*No such file",
        ),
        ("```sh\necho port 8000\n```\n\n```text\nport 8001\n```", "page.md:2: this is printed:\nport 8000\n"),
        ("```sh\necho 'open\n```", "page.md:2: the last command has no end"),
        ("```sh stays\necho done\n```\n\n```text\nready\n```", "page.md:2: terminal 1 shows\ndone"),
        # `read` waits until the child is no longer a shell.
        ("```sh\nread < <(exec python -uc 'import signal; print(); signal.pause()')\n```", "left running:\n.*pause"),
    ],
    ids=["a command that fails", "other output", "half a command", "a foreground that ends", "something left running"],
)
def test_a_page_that_does_not_do_what_it_says_is_refused(tmp_path: Path, block: str, said: str) -> None:
    page = tmp_path / "page.md"
    page.write_text(f"{block}\n", encoding="utf-8")
    with pytest.raises(PageFault, match=said), a_reader(tmp_path) as reader:
        reader.follow(str(page))


def test_ctrl_c_ends_what_stays_and_the_terminal_goes_on(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    # The command itself says that it is there: a Ctrl-C before the shell has started it would be lost.
    page.write_text(
        "```sh stays\nsh -c 'echo up; exec sleep 1000'\n```\n\n```text\nup\n```\n\n"
        "<!-- Ctrl-C -->\n\n```sh\necho on\n```\n\n```text\non\n```\n"
    )
    with a_reader(tmp_path) as reader:
        reader.follow(str(page))


def test_the_project_of_a_reader_has_only_what_the_page_saves_there(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "```python terminal=project\n# mine.py\n```\n\n```sh terminal=project\nls -A\n```\n\n```text\nmine.py\n```\n"
    )
    with a_reader(tmp_path) as reader:
        reader.follow(str(page))
