"""Installs Helm, Kubernetes and other programs from conda-forge into the user's cache.

An incomplete installation is never used, even when two runs install at once.
"""

import fcntl
import os
import shutil
from collections.abc import Collection
from hashlib import sha256
from pathlib import Path

import psutil

from deploy.docker import EngineError, run
from deploy.image import cache_folder
from scripts.compose.prove import CannotRun

INSTALL_TIMEOUT_S = 600
HELM = "kubernetes-helm=3"
# Later kubelets refuse cgroup v1 by default.
KUBERNETES = (*(f"kubernetes-{part}=1.34.3" for part in ("server", "node", "client")), "etcd=3.4.16", "coredns=1.8.4")
# The Debian packages of each other program that a cluster needs.
DEBIAN_PACKAGES = {
    **{name: name for name in ("containerd", "runc", "iptables", "conntrack", "openssl")},
    "/usr/lib/cni/bridge": "containernetworking-plugins",
    "gcc": "gcc libc6-dev",
    "ip": "iproute2",
    "nsenter": "util-linux",
}
# A conda environment contains its own path and cannot be renamed into place, so this file marks it as complete.
COMPLETE = ".complete"


def environment_of(packages: Collection[str], cache: Path) -> Path:
    return cache.absolute() / f"programs-{sha256(' '.join(packages).encode()).hexdigest()[:16]}"


def install(packages: Collection[str], cache: Path) -> Path:
    """Return a conda environment with these packages, creating it unless it is cached. Raises CannotRun."""
    folder = environment_of(packages, cache)
    if (folder / COMPLETE).exists():
        return folder
    if shutil.which("micromamba") is None:
        raise CannotRun(f"micromamba is not on the PATH, and is needed to install {', '.join(packages)}")
    cache.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / COMPLETE).exists():
            shutil.rmtree(folder, ignore_errors=True)
            command = ["micromamba", "create", "-y", "-p", str(folder), "--override-channels", "-c", "conda-forge"]
            try:
                run([*command, *packages], timeout_s=INSTALL_TIMEOUT_S)
            except EngineError as error:
                raise CannotRun(str(error)) from error
            (folder / COMPLETE).touch()
    return folder


def helm() -> Path:
    """Return the Helm on the PATH, or else install Helm 3. Raises CannotRun."""
    return Path(shutil.which("helm") or install([HELM], cache_folder()) / "bin" / "helm")


def search_path() -> str:
    """Return a PATH that has all the programs of a cluster, once they are installed."""
    kubernetes, own_helm = (environment_of(packages, cache_folder()) / "bin" for packages in (KUBERNETES, [HELM]))
    return f"{kubernetes}:{os.environ.get('PATH', os.defpath)}:{own_helm}:/usr/sbin:/sbin"


def cgroup_hierarchies() -> list[Path]:
    return [Path(mount.mountpoint) for mount in psutil.disk_partitions(all=True) if mount.fstype.startswith("cgroup")]


def install_kubernetes() -> None:
    """Check that this host can run a cluster, and install Kubernetes and Helm. Raises CannotRun."""
    if not any(hierarchy.name == "cpuset" for hierarchy in cgroup_hierarchies()):
        raise CannotRun("the test cluster requires Linux with cgroup v1")
    if os.geteuid() != 0:
        raise CannotRun("the test cluster requires root, to create namespaces and cgroups")
    if missing := [package for name, package in DEBIAN_PACKAGES.items() if not shutil.which(name, path=search_path())]:
        raise CannotRun(f"some programs are not installed (Debian: apt-get install {' '.join(missing)})")
    install(KUBERNETES, cache_folder())
    helm()
