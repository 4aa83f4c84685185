"""Runs the commands of the manual's guides verbatim, on real clusters.

Readers spend much of their time waiting, so two run on each core. More would starve the other workers' tests.
"""

import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from page_run import open_reader

from local.base.processes import usable_cores

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

# The README and the quickstart are followed for every commit.
FIRST_PAGES = ("README.md", "docs/quickstart.md")
# Each entry is one reader with its own clone. Each page continues from the state that the previous one left.
READERS = [
    FIRST_PAGES,
    (
        "docs/chaos/lose_an_az.md",
        "docs/operations/scaling.md",
        "docs/operations/splits.md",
        "docs/operations/regions.md",
    ),
    ("docs/aws/streams.md", "docs/aws/backups.md", "docs/aws/import.md", "docs/aws/cloudwatch.md"),
    (
        "docs/operations/operating.md",
        "docs/operations/repair.md",
        "docs/aws/encryption.md",
        "docs/chaos/raft.md",
    ),
    (
        "docs/operations/monitoring.md",
        "docs/operations/metrics.md",
        "docs/chaos/breaking.md",
        "docs/operations/containers.md",
        "docs/aws/vectors.md",
    ),
    ("docs/operations/access.md", "docs/operations/private_links.md", "docs/chaos/hot_keys.md"),
    ("docs/aws/dax.md", "docs/testing/seeding.md", "docs/testing/testing.md"),
]
# The other readers rotate. Each covers its pages, the code that follows pages, and the code that is listed here.
FOLLOWING = ("tests/docs/page_run.py", "tests/docs/page_steps.py", "tests/docs/page_terminal.py")
COVERED = {
    "docs/operations/scaling.md": ("cli/members", "cli/partitions.py"),
    "docs/aws/streams.md": ("cli/streams", "cli/triggers", "cli/backups", "cli/transfer"),
    "docs/aws/cloudwatch.md": ("examples/table_metrics.py",),
    "docs/operations/repair.md": ("cli/inspection", "cli/encryption.py"),
    "docs/chaos/raft.md": ("cli/raft.py",),
    "docs/chaos/breaking.md": ("cli/chaos", "cli/faults.py", "cli/status.py"),
    "docs/operations/access.md": ("cli/policy", "cli/certs.py", "cli/keys.py"),
    "docs/testing/testing.md": ("cli/dax.py", "cli/run.py", "local/seed", "plugins/pytest"),
}


def name_of(pages: tuple[str, ...]) -> str:
    """The test id of the reader of these pages."""
    return " and then ".join(pages)


def case_of(pages: tuple[str, ...]) -> object:
    code = [path for page in pages for path in COVERED.get(page, ())]
    rotating = pytest.mark.rotating(*pages, *FOLLOWING, *code, separate=True)
    return pytest.param(pages, id=name_of(pages), marks=() if pages == FIRST_PAGES else rotating)


def follow(pages: tuple[str, ...], directory: Path, stop: threading.Event) -> None:
    with open_reader(directory, stop) as reader:
        for page in pages:
            reader.follow(page)


@pytest.fixture(scope="module")
def readers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[tuple[str, ...], Future[None]]]:
    """Starts only the readers of the selected tests, so that `-k operating` runs just one."""
    names = " ".join(item.name for item in request.session.items)
    chosen = [pages for pages in READERS if name_of(pages) in names]
    stop = threading.Event()
    with ThreadPoolExecutor(2 * usable_cores()) as pool:
        try:
            yield {pages: pool.submit(follow, pages, tmp_path_factory.mktemp("reader"), stop) for pages in chosen}
        finally:
            stop.set()


@pytest.mark.parametrize("pages", [case_of(pages) for pages in READERS])
def test_documented_commands_produce_the_documented_output(
    pages: tuple[str, ...], readers: dict[tuple[str, ...], Future[None]]
) -> None:
    readers[pages].result()
