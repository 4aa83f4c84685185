"""The pages that tell a reader what to do are followed word by word, on real clusters.

Readers spend much of their time waiting, so two run on each core. More would starve the other workers' tests.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from page_run import a_reader

from local.base.processes import usable_cores

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

# The README and the quickstart are followed for every commit.
FIRST_PAGES = ("README.md", "docs/guides/quickstart.md")
# Each line is one reader, in a clone of its own: a page after another goes on where that one ended.
READERS = [
    FIRST_PAGES,
    ("docs/guides/lose_an_az.md", "docs/guides/scaling.md", "docs/guides/splits.md", "docs/guides/regions.md"),
    ("docs/guides/streams.md", "docs/guides/backups.md", "docs/guides/import.md", "docs/guides/cloudwatch.md"),
    ("docs/guides/operating.md", "docs/guides/encryption.md", "docs/guides/capacity.md", "docs/guides/raft.md"),
    ("docs/guides/monitoring.md", "docs/guides/breaking.md", "docs/guides/containers.md", "docs/guides/vectors.md"),
    ("docs/guides/access.md", "docs/guides/private_links.md", "docs/guides/hot_keys.md"),
    ("docs/guides/dax.md", "docs/guides/seeding.md", "docs/guides/testing.md", "docs/guides/stale_reads.md"),
]
# The other readers rotate. Each covers its pages, the code that follows pages, and the code that is listed here.
FOLLOWING = ("tests/docs/page_run.py", "tests/docs/page_steps.py", "tests/docs/page_terminal.py")
COVERED = {
    "docs/guides/scaling.md": ("cli/members", "cli/partitions.py"),
    "docs/guides/streams.md": ("cli/streams", "cli/triggers", "cli/backups", "cli/transfer"),
    "docs/guides/operating.md": ("cli/inspection", "cli/encryption.py", "cli/throttle.py"),
    "docs/guides/raft.md": ("cli/raft.py",),
    "docs/guides/breaking.md": ("cli/chaos", "cli/faults.py", "cli/status.py"),
    "docs/guides/access.md": ("cli/policy", "cli/certs.py", "cli/keys.py"),
    "docs/guides/testing.md": ("cli/dax.py", "cli/run.py", "local/seed", "plugins/pytest"),
}


def name_of(pages: tuple[str, ...]) -> str:
    """What a test is called that follows them."""
    return " and then ".join(pages)


def case_of(pages: tuple[str, ...]) -> object:
    code = [path for page in pages for path in COVERED.get(page, ())]
    rotating = pytest.mark.rotating(*pages, *FOLLOWING, *code, separate=True)
    return pytest.param(pages, id=name_of(pages), marks=() if pages == FIRST_PAGES else rotating)


def follow(pages: tuple[str, ...], folder: Path, is_over: threading.Event) -> None:
    with a_reader(folder, is_over) as reader:
        for page in pages:
            reader.follow(page)


@pytest.fixture(scope="module")
def readers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[tuple[str, ...], Future[None]]]:
    """Only those that the chosen tests wait for: `-k operating` follows one page."""
    names = " ".join(item.name for item in request.session.items)
    chosen = [pages for pages in READERS if name_of(pages) in names]
    is_over = threading.Event()
    with ThreadPoolExecutor(2 * usable_cores()) as pool:
        try:
            yield {pages: pool.submit(follow, pages, tmp_path_factory.mktemp("reader"), is_over) for pages in chosen}
        finally:
            is_over.set()


@pytest.mark.parametrize("pages", [case_of(pages) for pages in READERS])
def test_a_reader_who_does_what_the_pages_say_sees_what_they_show(
    pages: tuple[str, ...], readers: dict[tuple[str, ...], Future[None]]
) -> None:
    readers[pages].result()
