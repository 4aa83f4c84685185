"""`make test-kubernetes`: runs tests/kubernetes on a real cluster, and passes its own arguments to pytest.

It builds the image from the Dockerfile, unless TRIZONE_IMAGE names one that the Docker engine has. The exit status is 0
on success, 1 on failure, and 3 if this machine cannot run the cluster.
"""

import fcntl
import os
import subprocess
import sys
from collections.abc import Sequence

from deploy.docker import PULL_VARIABLE, EngineError, docker
from deploy.image import ROOT, cache_folder, ensure_image
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, CannotRun, engine, say
from scripts.kubernetes.cluster import SWITCH, TIMEOUT_S, Cluster, ClusterError, exit_on_signals
from scripts.kubernetes.programs import install_kubernetes

# The tests upgrade from the first to the second. These tags exist only in the cluster, not in the Docker engine.
TAGS = ("trizone:dev", "trizone:next")


def _run_tests(cluster: Cluster, arguments: Sequence[str]) -> bool:
    archive = cluster.directory / "image.tar"
    # An earlier run may have been killed.
    cluster.down()
    try:
        with engine(cache_folder()):
            image = os.environ.get("TRIZONE_IMAGE") or ensure_image(say)
            docker("save", "--output", str(archive), image, timeout_s=TIMEOUT_S)
        say(f"starting Kubernetes with the image {image}")
        cluster.up()
        cluster.load(archive, TAGS)
        command = cluster.command(sys.executable, "-m", "pytest", "tests/kubernetes", *arguments)
        environment = {**os.environ, SWITCH: str(cluster.directory)}
        return subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode == 0
    finally:
        archive.unlink(missing_ok=True)
        cluster.down()
        if cluster.logs.exists():
            say(f"the logs of the last cluster are in {cluster.logs}")


def prove(arguments: Sequence[str]) -> int:
    """Run the tests on a new cluster, and return the exit status."""
    os.environ.setdefault(PULL_VARIABLE, "0")
    cluster = Cluster(cache_folder() / "kubernetes-test")
    try:
        install_kubernetes()
        cluster.directory.mkdir(exist_ok=True)
        with (cluster.directory / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise CannotRun(f"another run is using {cluster.directory}") from None
            passed = _run_tests(cluster, arguments)
    except CannotRun as reason:
        say(f"make test-kubernetes cannot run here: {reason}")
        return EXIT_CANNOT
    except (ClusterError, EngineError) as error:
        say(f"failed: {error}")
        return EXIT_FAILED
    say("passed" if passed else "FAILED")
    return 0 if passed else EXIT_FAILED


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(prove(sys.argv[1:]))
