"""A real Kubernetes cluster of four machines in Linux namespaces, which needs no image registry and has no route out.

hub.sh runs the control plane, and machine.sh runs each machine. All state is in one directory, so any process can
attach to a running cluster, or remove what a killed run left.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import psutil

from deploy.image import cache_folder
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, CannotRun, say
from scripts.kubernetes.programs import cgroup_hierarchies, install_kubernetes, search_path

# The directory of a cluster. pytest collects tests/kubernetes only if this variable is set.
SWITCH = "TRIZONE_KUBERNETES"
# Marks the processes that end with the cluster.
MEMBER = "TRIZONE_KUBERNETES_MEMBER"
HUB = "hub"
TIMEOUT_S = 300.0
# Four times the usual value, so that tests notice when something relies on fresh DNS responses.
DNS_CACHE_S = 120
# There is no provisioner. Volumes are created in advance, and each can be claimed only once.
VOLUMES_PER_MACHINE = 20
SHARED_VOLUMES = 6
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class ClusterError(Exception):
    """An operation on the cluster failed. If a command failed, the message includes its output."""


class Cluster:
    # The first letter is the zone: a2 is in zone-a.
    machines = ("a1", "b1", "c1", "a2")

    def __init__(self, directory: Path | str) -> None:
        self.directory = Path(directory).resolve()
        self.logs = self.directory / "cluster-logs"
        self._state = self.directory / "cluster-state"
        self._cgroup = f"trizone-kubernetes-{sha256(bytes(self.directory)).hexdigest()[:8]}"

    def command(self, *words: str) -> list[str]:
        """Return a command line that runs where it can reach the API server, pods, Services and the cluster's DNS."""
        return self._inside(HUB, *words)

    def kubectl(self, *arguments: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
        return self._run(HUB, "kubectl", *arguments, stdin=stdin, timeout_s=timeout_s)

    def helm(self, *arguments: str, timeout_s: float = 2 * TIMEOUT_S) -> str:
        return self._run(HUB, "helm", *arguments, timeout_s=timeout_s)

    def load(self, archive: Path | str, tags: Sequence[str] = ()) -> None:
        """Load a `docker save` archive on all machines. `tags` are more names for its image, such as trizone:dev."""
        images = ("ctr", "--namespace", "k8s.io", "images")
        names = [tag if "/" in tag else f"docker.io/library/{tag}" for tag in tags]
        for machine in self.machines:
            self._run(machine, *images, "import", *(f"--index-name={name}" for name in names[:1]), str(archive))
            for name in names[1:]:
                self._run(machine, *images, "tag", "--force", names[0], name)

    def crash(self, machine: str) -> None:
        """Cut a machine's power. Its files survive, including writes that were not synced."""
        process = self._running(machine)
        # Disconnect it first, or its peers would see their connections close.
        self._run(HUB, "ip", "link", "delete", machine)
        process.kill()
        self._wait(f"{machine} to stop", lambda: not process.is_running())

    def boot(self, machine: str) -> None:
        """Start a machine. This does not wait for it or its pods to become Ready."""
        if machine not in self.machines or self._first_process(machine):
            raise ClusterError(f"cannot boot {machine}: it is not a stopped machine of this cluster")
        nested = ["nsenter", f"--target={self._running(HUB).pid}", "--mount", "--pid"]
        self._launch(machine, "machine.sh", nested, NUMBER=self.machines.index(machine) + 1, CGROUP=self._cgroup)

    def up(self, dns_cache_s: int = DNS_CACHE_S) -> None:
        """Start a cluster that outlives this process, and wait until it can run pods."""
        install_kubernetes()
        if self._first_process(HUB):
            raise ClusterError(f"a cluster is already running in {self.directory}")
        self.down()
        shutil.rmtree(self.logs, ignore_errors=True)
        try:
            self.logs.mkdir(parents=True)
            self._state.mkdir(mode=0o700)
            self._create_cgroups()
            self._launch(HUB, "hub.sh", [], NUMBER=0, DNS_CACHE_S=dns_cache_s)
            for machine in self.machines:
                self.boot(machine)
            self.kubectl("create", "--filename=-", stdin="\n".join(map(json.dumps, self._storage())))
            for name in ("serviceaccount/default", *(f"node/{machine}" for machine in self.machines)):
                self.kubectl("wait", "--for=create", f"--timeout={TIMEOUT_S}s", name)
            self.kubectl("wait", "--for=condition=Ready", f"--timeout={TIMEOUT_S}s", "nodes", "--all")
        except BaseException:
            self.down()
            raise

    def down(self) -> None:
        """Remove whatever exists of the cluster, except its logs. A second Ctrl-C has to wait for this."""
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        try:
            self._wait("the cluster's processes to end", self._kill_members)
            self._wait("the cluster's cgroups to empty", self._remove_cgroups)
            if self._state.exists():
                shutil.rmtree(self._state)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _launch(self, name: str, script: str, prefix: Sequence[str], **settings: object) -> None:
        ready, log = self._state / f"{name}.ready", self.logs / f"{name}.log"
        for stale in (ready, ready.with_suffix(".pid")):
            stale.unlink(missing_ok=True)
        settings |= {"NAME": name, "STATE": self._state, "LOGS": self.logs, "MACHINE_COUNT": len(self.machines)}
        command = ["env", "--ignore-environment", *self._variables(**settings), *prefix, "setsid", "--fork"]
        command += ["unshare", "--net", "--mount", "--uts", "--pid", "--kill-child"]
        command += ["bash", str(Path(__file__).resolve().with_name(script))]
        with log.open("a") as output:
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False)
        self._wait(f"the namespaces of {name}", lambda: self._pid(name) > 0, timeout_s=30)
        self._wait(f"{name} to start", lambda: ready.exists() or not self._first_process(name))
        if not ready.exists():
            raise ClusterError(f"{name} failed to start. {log} ends with:\n{log.read_text(errors='replace')[-1000:]}")

    def _variables(self, **more: object) -> list[str]:
        kubectl = {"KUBECONFIG": self._state / "kubeconfig", "KUBECACHEDIR": self._state / "kubectl"}
        own = {MEMBER: self.directory, "PATH": search_path(), "NO_PROXY": "*", "no_proxy": "*"}
        return [f"{name}={value}" for name, value in {**own, **kubectl, **more}.items()]

    def _inside(self, name: str, *words: str) -> list[str]:
        # Without --pid, nsenter does not fork, so the caller's signals reach the command itself.
        enter = ["nsenter", f"--target={self._running(name).pid}", "--net", "--mount"]
        return [*enter, "env", f"--chdir={Path.cwd()}", *self._variables(), *words]

    def _run(self, name: str, *words: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
        command, shown = self._inside(name, *words), " ".join(words)
        try:
            done = subprocess.run(command, input=stdin.encode(), capture_output=True, timeout=timeout_s, check=True)
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            outcome = f"took over {timeout_s:g} s" if isinstance(error, subprocess.TimeoutExpired) else "failed"
            output = (error.stdout or b"") + (error.stderr or b"")
            raise ClusterError(f"`{shown}` {outcome}:\n{output.decode(errors='replace').strip()}") from None
        return done.stdout.decode(errors="replace")

    def _wait(self, what: str, condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
        deadline = time.monotonic() + timeout_s
        while not condition():
            if time.monotonic() > deadline:
                raise ClusterError(f"timed out waiting for {what}; the logs are in {self.logs}")
            time.sleep(0.1)

    def _pid(self, name: str) -> int:
        file = self._state / f"{name}.pid"
        return int(file.read_text() or 0) if file.exists() else 0

    def _member(self, pid: int) -> psutil.Process | None:
        with suppress(psutil.Error, ProcessLookupError):
            process = psutil.Process(pid)
            if process.environ().get(MEMBER) == str(self.directory):
                return process
        return None

    def _first_process(self, name: str) -> psutil.Process | None:
        return self._member(self._pid(name))

    def _running(self, name: str) -> psutil.Process:
        if process := self._first_process(name):
            return process
        raise ClusterError(f"no {'cluster' if name == HUB else f'machine {name}'} is running in {self.directory}")

    def _kill_members(self) -> bool:
        """Return whether none was left. Pods lack the mark, but end with their machine's first process."""
        members = [process for pid in psutil.pids() if pid != os.getpid() and (process := self._member(pid))]
        for process in members:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        return not members

    def _create_cgroups(self) -> None:
        # Kubelets with a common root would delete the cgroups of each other's pods.
        for hierarchy in cgroup_hierarchies():
            root = hierarchy / self._cgroup
            for group in (root, *(root / machine for machine in self.machines)):
                group.mkdir()
                # A cpuset accepts no process while these are empty.
                for file in ("cpuset.cpus", "cpuset.mems") if hierarchy.name == "cpuset" else ():
                    (group / file).write_text((hierarchy / file).read_text())

    def _remove_cgroups(self) -> bool:
        roots = [hierarchy / self._cgroup for hierarchy in cgroup_hierarchies()]
        for root in roots:
            for group, _, _ in os.walk(root, topdown=False):
                with suppress(OSError):
                    Path(group).rmdir()
        return not any(root.exists() for root in roots)

    def _storage(self) -> Iterator[dict[str, object]]:
        yield {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
        for machine in self.machines:
            for number in range(VOLUMES_PER_MACHINE):
                yield self._create_volume(f"{machine}-{number}", "ReadWriteOnce", [machine])
        for number in range(SHARED_VOLUMES):
            yield self._create_volume(f"shared-{number}", "ReadWriteMany", self.machines)

    def _create_volume(self, name: str, mode: str, machines: Sequence[str]) -> dict[str, object]:
        path = self._state / "volumes" / name
        path.mkdir(parents=True)
        selector = {"key": "kubernetes.io/hostname", "operator": "In", "values": machines}
        spec = {
            "storageClassName": "local",
            "accessModes": [mode],
            "capacity": {"storage": "100Gi"},
            # Unlike hostPath, this kind of volume honours fsGroup.
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [selector]}]}},
        }
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


def exit_on_signals() -> None:
    """Turn the signals that stop a command into an exception, so that it cleans up."""
    for number in STOP_SIGNALS:
        signal.signal(number, lambda _number, _frame: sys.exit("interrupted"))


def main() -> int:
    """Manage a cluster for manual work, and return the exit status."""
    cluster = Cluster(os.environ.get(SWITCH) or cache_folder() / "kubernetes-manual")
    try:
        match sys.argv[1:]:
            case ["up"]:
                cluster.up()
                say(f"the cluster is ready: export {SWITCH}={cluster.directory}")
            case ["down"]:
                cluster.down()
            case ["load", archive, *tags]:
                cluster.load(archive, tags)
            case ["run", *words] if words:
                # Python ignores this signal, and the command would inherit that.
                signal.signal(signal.SIGPIPE, signal.SIG_DFL)
                os.execvp("nsenter", cluster.command(*words))
            case _:
                sys.exit("usage: python -m scripts.kubernetes.cluster up|down|load ARCHIVE [TAG...]|run COMMAND...")
    except (CannotRun, ClusterError) as error:
        sys.stderr.write(f"{error}\n")
        return EXIT_CANNOT if isinstance(error, CannotRun) else EXIT_FAILED
    return 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
