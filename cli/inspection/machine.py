"""The checks of the machine and its disk for `trizone doctor`.

Invariants: measurements such as the sync latency are taken where the cluster would run, and leave no files behind.
"""

import resource
import shutil
import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil

from cli.inspection.findings import DoctorFinding, good, problem, warning
from runtime.clock import Clock
from runtime.system.files import sync_file
from runtime.system.machine import is_clock_synchronised

# Enough for connections and RocksDB's files. A higher limit costs nothing.
OPEN_FILES_WANTED = 8192
OPEN_FILES_MIN = 1024
SPACE_WANTED_BYTES = 5 * 1000**3
SPACE_MIN_BYTES = 1000**3
SYNCS = 20
# Every write waits for a sync on two nodes in parallel. Above this latency, syncs dominate what clients see.
SYNC_SLOW_MS = 10.0
SYNC_BYTES = 4096
_MEMORY = ("tmpfs", "ramfs")
_NETWORK = ("nfs", "nfs4", "cifs", "smb3", "fuse.sshfs", "9p", "smbfs", "afpfs", "webdav")


def check_machine(data: Path, nodes: int, cores: int, clock: Clock) -> Iterator[DoctorFinding]:
    """Check the machine's limits, cores and clock, and the disk that holds (or would hold) `data`."""
    yield open_files_finding(resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    yield cores_finding(cores, nodes)
    yield _clock_finding()
    place = data.resolve()
    while not place.exists():
        place = place.parent
    yield space_finding(place, shutil.disk_usage(place).free)
    yield file_system_finding(place, _file_system(place))
    yield _sync_finding(place, clock)


def open_files_finding(limit: int) -> DoctorFinding:
    """Check the hard limit on open files. Nodes and routers raise their soft limit themselves."""
    text = "no limit" if limit == resource.RLIM_INFINITY else f"hard limit of {limit} per process"
    advice = f"raise this user's hard limit to {OPEN_FILES_WANTED} (check it with `ulimit -Hn`)"
    if limit == resource.RLIM_INFINITY or limit >= OPEN_FILES_WANTED:
        return good("open files", text)
    if limit < OPEN_FILES_MIN:
        return problem("open files", f"{text}; a node exits when it runs out of file descriptors", advice)
    return warning("open files", f"{text}; enough for a small cluster, but not for many clients", advice)


def cores_finding(cores: int, nodes: int) -> DoctorFinding:
    text = f"{cores} available for {nodes} nodes"
    if cores >= nodes:
        return good("cores", text)
    return warning(
        "cores", f"{text}; the nodes compete for CPU under load", "use fewer concurrent clients or a larger machine"
    )


def _clock_finding() -> DoctorFinding:
    is_synchronised = is_clock_synchronised()
    if is_synchronised is None:
        return good("clock", "synchronisation can only be checked on Linux")
    if not is_synchronised:
        return warning(
            "clock",
            "not synchronised, according to the kernel; items may expire early or late, and log timestamps may differ"
            " between machines (writes do not depend on the clock)",
            "run a time service (systemd-timesyncd, chrony); ignore this in a container or on a single machine",
        )
    return good("clock", "synchronised")


def space_finding(place: Path, free_bytes: int) -> DoctorFinding:
    text = f"{free_bytes / 1000**3:.1f} GB free in {place}"
    advice = "free some space, or move the data to another disk and use --data DIR; a node exits when its disk is full"
    if free_bytes < SPACE_MIN_BYTES:
        return problem("disk space", text, advice)
    if free_bytes < SPACE_WANTED_BYTES:
        return warning("disk space", text, advice)
    return good("disk space", text)


def _file_system(place: Path) -> str:
    """Return the type of the file system that contains `place`."""
    mounts = {Path(mount.mountpoint): mount.fstype for mount in psutil.disk_partitions(all=True)}
    return next((mounts[folder] for folder in (place, *place.parents) if folder in mounts), "")


def file_system_finding(place: Path, kind: str) -> DoctorFinding:
    """Check that the file system is persistent and local, so that locks and syncs are reliable."""
    text = f"{place} is on {kind or 'an unknown file system'}"
    if kind in _MEMORY:
        advice = "to keep the data, choose a directory on a disk with --data DIR"
        return warning("file system", f"{text}, which is in memory; the data is lost when the machine stops", advice)
    if kind in _NETWORK:
        advice = "choose a directory on a local disk with --data DIR"
        return warning(
            "file system", f"{text}, a network file system; syncs are slow and locks may be unreliable", advice
        )
    return good("file system", text)


def _sync_finding(place: Path, clock: Clock) -> DoctorFinding:
    try:
        with tempfile.TemporaryFile(dir=place) as file:
            times_ms = []
            for _ in range(SYNCS):
                file.write(bytes(SYNC_BYTES))
                file.flush()
                begin = clock.monotonic()
                sync_file(file.fileno())
                times_ms.append((clock.monotonic() - begin) * 1000)
    except OSError as error:
        advice = "run this command as the user who owns the directory, or choose another one with --data DIR"
        return problem("disk speed", f"cannot write to {place}: {error.strerror}", advice)
    return sync_finding(statistics.median(times_ms), max(times_ms))


def sync_finding(median_ms: float, longest_ms: float) -> DoctorFinding:
    """Evaluate the fsync latency, which is a lower bound on the latency of writes."""
    text = f"fsync takes {median_ms:.2f} ms (median of {SYNCS}, maximum {longest_ms:.1f} ms)"
    if median_ms > SYNC_SLOW_MS:
        advice = (
            "use a faster disk, or set `durability: os` in cluster.yaml if losing data in a power failure is acceptable"
        )
        return warning("disk speed", f"{text}; every write waits for an fsync on two nodes", advice)
    return good("disk speed", text)
