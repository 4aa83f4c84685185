"""Syncs on a system whose fsync does not empty the drive's write cache."""

import errno
import os
from collections.abc import Callable, Iterator

import pytest

from runtime.system.files import sync_file

pytestmark = pytest.mark.unit

F_FULLFSYNC = 51


@pytest.fixture
def pipe() -> Iterator[int]:
    """A descriptor on which fsync fails, which shows whether it was called."""
    ends = os.pipe()
    yield ends[0]
    for end in ends:
        os.close(end)


def failing_with(number: int) -> Callable[[int, int], None]:
    def control(_handle: int, _command: int) -> None:
        raise OSError(number, "from F_FULLFSYNC")

    return control


def test_f_fullfsync_is_used_instead_of_fsync_when_available(pipe: int) -> None:
    calls = []
    sync_file(pipe, F_FULLFSYNC, lambda *arguments: calls.append(arguments))
    assert calls == [(pipe, F_FULLFSYNC)]


@pytest.mark.parametrize("number", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY])
def test_sync_falls_back_to_fsync_when_f_fullfsync_is_unsupported(pipe: int, number: int) -> None:
    with pytest.raises(OSError, match=r"Invalid argument|not supported"):
        sync_file(pipe, F_FULLFSYNC, failing_with(number))


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC])
def test_io_error_from_f_fullfsync_is_raised_without_falling_back_to_fsync(pipe: int, number: int) -> None:
    with pytest.raises(OSError, match="from F_FULLFSYNC"):
        sync_file(pipe, F_FULLFSYNC, failing_with(number))
