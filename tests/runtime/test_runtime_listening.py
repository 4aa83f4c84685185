"""Bind addresses, the limit on open files, and the thread for long-running work."""

import queue
import resource
import subprocess
import sys
import threading

import pytest

from runtime.listening import bind_each, bind_hosts, has_ipv6
from runtime.offload import Offload
from runtime.open_files import raise_open_files

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("host", "with_ipv6", "without_ipv6"),
    [
        ("127.0.0.1", ("127.0.0.1", "::1"), ("127.0.0.1",)),
        ("localhost", ("127.0.0.1", "::1"), ("localhost",)),
        ("::", ("::",), ("0.0.0.0",)),
        ("0.0.0.0", ("0.0.0.0",), ("0.0.0.0",)),
        ("::1", ("::1",), ("::1",)),
        ("n1.az-a", ("n1.az-a",), ("n1.az-a",)),
    ],
)
def test_bind_addresses_depend_on_ipv6_support(host: str, with_ipv6: tuple, without_ipv6: tuple) -> None:
    assert (bind_hosts(host, ipv6=True), bind_hosts(host, ipv6=False)) == (with_ipv6, without_ipv6)


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")
def test_bind_error_is_fatal_for_the_ipv4_address_but_ignored_for_ipv6() -> None:
    bound = []

    def bind(host: str, taken: str) -> None:
        if host == taken:
            raise OSError("in use")
        bound.append(host)

    bind_each("127.0.0.1", port=1, bind=lambda host: bind(host, taken="::1"))
    assert bound == ["127.0.0.1"]
    with pytest.raises(OSError, match="in use"):
        bind_each("127.0.0.1", port=1, bind=lambda host: bind(host, taken="127.0.0.1"))


@pytest.mark.parametrize(
    ("soft", "hard", "wanted", "reached"), [(64, 512, 256, 256), (64, 128, 256, 128), (200, 512, 100, 200)]
)
def test_a_process_raises_its_limit_of_open_files(soft: int, hard: int, wanted: int, reached: int) -> None:
    program = (
        "import resource; from runtime.open_files import allow_open_files; "
        f"resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard})); "
        f"assert allow_open_files({wanted}) == resource.getrlimit(resource.RLIMIT_NOFILE)[0]; "
        "print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    assert resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= hard
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert int(ended.stdout.split()[-1]) == reached
    assert ("few_open_files" in ended.stdout + ended.stderr) is (reached < wanted)


def test_open_file_limit_is_raised_only_as_far_as_the_os_allows() -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)

    def set_limit_as_macos_does(kind: int, limits: tuple[int, int]) -> None:
        if limits[0] > 777:
            raise ValueError("current limit exceeds maximum limit")
        resource.setrlimit(kind, limits)

    resource.setrlimit(resource.RLIMIT_NOFILE, (256, before[1]))
    try:
        assert raise_open_files(8192, set_limit_as_macos_does) == resource.getrlimit(resource.RLIMIT_NOFILE)[0] == 777
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


class Loop:
    """A fake event loop whose callbacks the test runs one at a time."""

    def __init__(self) -> None:
        self.results: queue.Queue = queue.Queue()

    def call_soon_threadsafe(self, callback, *arguments: object) -> None:
        self.results.put((callback, arguments))

    def turn(self) -> None:
        callback, arguments = self.results.get(timeout=30)
        callback(*arguments)


def test_background_thread_returns_results_and_exceptions_in_order() -> None:
    loop, ended = Loop(), []
    offload = Offload(loop, "work", waiting_max=3)
    is_free = threading.Event()
    assert not offload.is_current_thread
    assert offload.run(lambda: is_free.wait(30) and offload.is_current_thread, ended.append)
    assert offload.run(lambda: 1 // 0, ended.append)
    assert offload.run(lambda: "last", ended.append)
    assert not offload.run(lambda: "too many", ended.append)
    is_free.set()
    for _ in range(3):
        loop.turn()
    assert (ended[0], type(ended[1]), ended[2]) == (True, ZeroDivisionError, "last")
    assert offload.run(lambda: "again", ended.append)
    offload.close()
