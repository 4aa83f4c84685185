"""Parsing a Markdown page into steps, and comparing a command's output with the output that the page shows."""

import pytest
from page_steps import Commands, Interrupt, PageError, SavedFile, Watch, is_as_shown, steps_of

pytestmark = pytest.mark.unit

PAGE = """\
# A page

```sh
echo one \\
    two   # exit status 3
```

```text
one two
```

```python
# song.py
print(1)
```

```sh terminal=2 stays
sleep 100
```

```text
...
```

```text terminal=2
ready
```

Ctrl-C:

<!-- Ctrl-C terminal=2 -->

<!-- not run: it needs a container engine -->
```sh
docker compose up
```
"""


def test_markdown_code_blocks_are_parsed_into_runnable_steps() -> None:
    assert steps_of(PAGE) == [
        Commands(4, "1", ("echo one \\", "    two   # exit status 3"), ("one two",), stays=False),
        SavedFile(13, "1", "song.py", "# song.py\nprint(1)\n"),
        Commands(18, "2", ("sleep 100",), ("...",), stays=True),
        Watch(26, "2", ("ready",)),
        Interrupt(31, "2"),
    ]


@pytest.mark.parametrize(
    ("page", "message"),
    [
        ("```python\nprint(1)\n```\n", "2: a program without a file name"),
        ("```sh stays\nsleep 9\n```\n", "2: no output is shown"),
        ("text\n\n    make up\n", "3: an indented block"),
        ("```sh\nmake up\n", "1: an unclosed block"),
    ],
)
def test_code_block_that_cannot_be_run_is_reported_with_its_line(page: str, message: str) -> None:
    with pytest.raises(PageError, match=message):
        steps_of(page)


@pytest.mark.parametrize(
    ("shown", "output", "same"),
    [
        ("one\ntwo", "one\ntwo\n", True),
        ("one\ntwo", "one\n", False),
        ("one", "one\ntwo\n", False),
        ("...\ntwo", "one\nand\ntwo\n", True),
        ("...\ntwo\n...", "two\n", True),
        ("pid ... ends", "pid   123 ends\n", True),
        ("pid ... ends", "pid 1\n2 ends\n", False),
        ("a.c", "abc\n", False),
        ("one\n...\ntwo\nthree", "one\ntwo\n\ntwo\nthree\n", True),
        ("... ok (... ms)", "  12  ok (3 ms)  \n", True),
        ("...a...a", "xa\n", False),
        # A regular expression would backtrack for too long on this.
        ("... ok (... ms)... ... ok (... ms)... ... ok (... ms)... 0 ok", "9 ok (9 ms) " * 400 + "\n", False),
    ],
)
def test_output_comparison_treats_dots_as_wildcards(shown: str, output: str, same: bool) -> None:
    assert is_as_shown(tuple(shown.split("\n")), output) == same
