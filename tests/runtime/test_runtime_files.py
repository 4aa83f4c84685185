"""Atomic replacement of small files."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from runtime.files import is_empty, write_atomically

pytestmark = pytest.mark.unit


def test_concurrent_writers_succeed_and_leave_one_complete_file(tmp_path):
    path, texts = tmp_path / "file", [letter * 1000 for letter in "abcdefgh"]

    def write_and_read(text):
        write_atomically(path, text)
        return path.read_text()

    with ThreadPoolExecutor(len(texts)) as threads:
        assert set(threads.map(write_and_read, texts * 10)) <= set(texts)
    assert list(tmp_path.iterdir()) == [path]


def test_failed_atomic_write_leaves_no_temporary_file(tmp_path):
    (tmp_path / "file").mkdir()
    with pytest.raises(IsADirectoryError):
        write_atomically(tmp_path / "file", "text")
    assert list(tmp_path.iterdir()) == [tmp_path / "file"]


def test_directory_with_only_system_files_counts_as_empty(tmp_path):
    for name in (".DS_Store", "._.DS_Store", "lost+found"):
        (tmp_path / name).touch()
    assert is_empty(tmp_path)
    (tmp_path / ".other").touch()
    assert not is_empty(tmp_path)
