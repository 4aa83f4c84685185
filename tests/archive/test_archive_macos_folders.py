"""FolderStore on macOS: Finder's metadata files, and disks that ignore case."""

from contextlib import suppress
from pathlib import Path

import pytest

from services.archive.folder_store import FolderStore
from services.archive.stores import BadName

pytestmark = pytest.mark.unit


def names_in(store: FolderStore, prefix: str = "") -> list[str]:
    return [entry.name for entry in store.list(prefix)]


def test_macos_finder_metadata_files_are_not_listed_as_objects(tmp_path: Path) -> None:
    store = FolderStore(tmp_path)
    for name in ("data/a.json", "data/.hidden", "._folder/b"):
        store.put(name, b"x")
    for name in (".DS_Store", "data/.DS_Store", "data/._a.json"):
        (tmp_path / name).write_bytes(b"x")
        with pytest.raises(BadName, match="is reserved"):
            store.put(name, b"x")
    assert names_in(store) == ["._folder/b", "data/.hidden", "data/a.json"]


@pytest.fixture
def caseless(tmp_path: Path) -> FolderStore:
    """A store with the object `Exports/Day1/a`. Unlisted symlinks imitate a disk that ignores case."""
    store = FolderStore(tmp_path, names_in=lambda folder: [p.name for p in folder.iterdir() if not p.is_symlink()])
    store.put("Exports/Day1/a", b"first")
    for path in list(tmp_path.rglob("*")):
        for spelling in (path.name.lower(), path.name.upper(), path.name.swapcase()):
            with suppress(FileExistsError):
                path.with_name(spelling).symlink_to(path)
    return store


@pytest.mark.parametrize(
    ("name", "other"),
    [("exports/b", "Exports"), ("Exports/DAY1/b", "Exports/Day1"), ("Exports/Day1/A", "Exports/Day1/a")],
)
def test_case_insensitive_disk_refuses_an_object_name_that_differs_only_in_case(
    caseless: FolderStore, name: str, other: str
) -> None:
    with pytest.raises(BadName, match=f"'{name}' collides with '{other}', because the disk .* ignores case"):
        caseless.put(name, b"second")
    assert caseless.get("Exports/Day1/a") == b"first"


def test_list_and_delete_are_case_sensitive_on_a_case_insensitive_disk(caseless: FolderStore, tmp_path: Path) -> None:
    caseless.delete("exports/Day1/a")
    assert names_in(caseless, "exports/") == []
    assert (tmp_path / "Exports/Day1/a").exists()


def test_mixed_case_object_names_work_on_a_case_insensitive_disk(caseless: FolderStore) -> None:
    caseless.put("Exports/Day1/a", b"second")
    caseless.put("Exports/Day1/b", b"third")
    caseless.delete("Exports/Day1/a")
    assert names_in(caseless, "Exports/Day1/") == ["Exports/Day1/b"]


def test_case_sensitive_disk_stores_object_names_that_differ_only_in_case(tmp_path: Path) -> None:
    (tmp_path / "probe").mkdir()
    if (tmp_path / "PROBE").exists():
        pytest.skip("this disk ignores case")
    store = FolderStore(tmp_path)
    for name in ("a/x", "A/x", "a/X", "a/x"):
        store.put(name, name.encode())
    store.delete("a/X")
    assert names_in(store) == ["A/x", "a/x"]
