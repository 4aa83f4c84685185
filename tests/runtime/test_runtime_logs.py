"""JSON logging. A log that cannot be written affects neither the program nor its exit status."""

import io
import os
import subprocess
import sys
from pathlib import Path

import orjson
import pytest

from runtime.logs import LossyFile, _to_json

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PROGRAM = """
import sys
from runtime import logs
logs.configure(component="test")
log = logs.get_logger()
for number in range(200):
    log.info("event", number=number, text="x" * 200)
    try:
        raise OSError("why")
    except OSError:
        log.exception("failed")
print("done")
"""


def run(stderr: int) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, stdout=subprocess.PIPE, stderr=stderr, check=False, timeout=60
    )


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="/dev/full exists only on Linux")
def test_process_succeeds_when_its_log_is_on_a_full_disk() -> None:
    full = os.open("/dev/full", os.O_WRONLY)
    try:
        done = run(full)
    finally:
        os.close(full)
    assert (done.returncode, done.stdout) == (0, b"done\n")


@pytest.mark.parametrize(("bytes_max", "expected"), [(6, "first\nlast\n"), (9, "first\nsec\nlast\n")])
def test_line_truncated_by_a_full_disk_does_not_corrupt_the_next(tmp_path: Path, bytes_max: int, expected: str) -> None:
    program = f"""
import resource, sys
from runtime.logs import LossyFile
log, limits = LossyFile(sys.stderr), resource.getrlimit(resource.RLIMIT_FSIZE)
resource.setrlimit(resource.RLIMIT_FSIZE, ({bytes_max}, limits[1]))
for line in ("first", "second", "third"):
    log.write(line + "\\n")
resource.setrlimit(resource.RLIMIT_FSIZE, limits)
log.write("last\\n")
"""
    with (tmp_path / "log").open("wb") as file:
        subprocess.run([sys.executable, "-c", program], cwd=ROOT, stderr=file, check=True, timeout=60)
    assert (tmp_path / "log").read_text() == expected


def test_process_succeeds_when_its_log_pipe_is_closed() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    try:
        done = run(writer)
    finally:
        os.close(writer)
    assert (done.returncode, done.stdout) == (0, b"done\n")


def test_every_log_line_is_one_json_object() -> None:
    done = run(subprocess.PIPE)
    assert done.returncode == 0
    lines = [orjson.loads(line) for line in done.stderr.splitlines()]
    assert [line["number"] for line in lines if line["event"] == "event"] == list(range(200))
    assert all(line["component"] == "test" for line in lines)


class Broken(io.StringIO):
    """An in-memory file that fails like one on a full disk."""

    def write(self, text: str) -> int:
        raise OSError(28, "No space left on device")

    def flush(self) -> None:
        raise ValueError("I/O operation on closed file")


@pytest.mark.parametrize("file", [Broken(), None], ids=["broken", "none"])
def test_log_file_wrapper_suppresses_write_errors(file: io.StringIO | None) -> None:
    lossy = LossyFile(file)
    lossy.write("line\n")
    lossy.flush()


def test_log_file_wrapper_can_write_to_an_in_memory_file() -> None:
    file = io.StringIO()
    LossyFile(file).write("line\n")
    assert file.getvalue() == "line\n"


@pytest.mark.parametrize(
    "value",
    ["\ud800", 1 << 80, object(), {"deep": {1: {2, 3}}}],
    ids=["a lone surrogate", "a huge number", "any object", "a set"],
)
def test_log_field_of_any_type_is_serialized(value: object) -> None:
    assert "event" in orjson.loads(_to_json({"event": "x", "field": value}))


def test_log_line_from_another_thread_includes_the_component() -> None:
    program = """
import threading
from runtime import logs
logs.configure(component="node:n1")
thread = threading.Thread(target=lambda: logs.get_logger().info("event"))
thread.start()
thread.join()
"""
    ended = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, check=True, timeout=60)
    assert orjson.loads(ended.stderr)["component"] == "node:n1"
