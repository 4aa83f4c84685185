"""The commands of a node's pod in Kubernetes: `python -m deploy.pod start|stop POD`.

Run by the nodes' StatefulSets. Invariant: a node is removed from the cluster only if the API server confirms that its
pod was scaled away. In every other case it keeps its replicas, because its pod may come back.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from deploy.kube.api import Api, ApiError
from node.membership.home import removal_mark
from runtime.files import read_limited
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import SettingsError, load_settings

API_TIMEOUT_S: Final = 3.0
API_ATTEMPTS: Final = 5
API_RETRY_S: Final = 1.0


class PodError(Exception):
    """The command cannot continue. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Pod:
    """A pod of a StatefulSet, with the settings that its init container wrote to `config`."""

    name: str
    config: Path
    settings: ClusterSettings

    def __post_init__(self) -> None:
        stateful_set, _, ordinal = self.name.rpartition("-")
        if not (stateful_set and ordinal.isdecimal()):
            raise PodError(f"{self.name!r} is not the name of a StatefulSet's pod, such as node-a-1")

    @property
    def stateful_set(self) -> str:
        return self.name.rpartition("-")[0]

    @property
    def ordinal(self) -> int:
        return int(self.name.rpartition("-")[2])

    @property
    def is_founder(self) -> bool:
        """Whether cluster.yaml lists this pod as a node, and the node has not been removed from the cluster."""
        listed = [node for node in self.settings.nodes if node.id == self.name]
        return any(not removal_mark(self.config.parent / node.data_folder).exists() for node in listed)

    def join_options(self) -> dict[str, str]:
        """The options with which a non-founding pod joins, derived from the first pod of its StatefulSet."""
        first = next((node for node in self.settings.nodes if node.id == f"{self.stateful_set}-0"), None)
        if first is None:
            raise PodError(f"cannot determine the AZ of {self.name}: {self.config} has no node {self.stateful_set}-0")
        return {
            "--data": str((self.config.parent / first.data_folder).with_name("joined")),
            "--az": first.az,
            "--host": first.host.replace(first.id, self.name, 1),
            "--listen-host": first.bind_host,
            "--port": str(first.port),
            "--metrics-port": str(first.metrics_port),
        }


def start_command(pod: Pod) -> list[str]:
    command = [sys.executable, "-m", "node", "--config", str(pod.config)]
    if pod.is_founder:
        return [*command, "--id", pod.name]
    # The cluster assigns the id. The pod's name cannot serve as one, because it is reused after scaling down and up.
    options = [*pod.join_options().items(), *(("--join", node.address) for node in pod.settings.nodes)]
    return [*command, *(word for option in options for word in option)]


def stop_command(pod: Pod, replicas_of: Callable[[str], int]) -> list[str]:
    """The command that removes the pod's node from the cluster, or an empty list if the node stays a member."""
    # A StatefulSet with no replicas has been stopped or deleted. No node would be left in its AZ to take over the data.
    if pod.is_founder or not 0 < replicas_of(pod.stateful_set) <= pod.ordinal:
        return []
    return ["trizone", "node", "remove", "--data", pod.join_options()["--data"]]


@dataclass(frozen=True, slots=True)
class ApiServer:
    """The Kubernetes API server. `account` is the directory with the service account's token and namespace."""

    url: str
    account: Path
    pause: Callable[[float], None] = time.sleep

    def replicas_of(self, stateful_set: str) -> int:
        """The desired number of pods, or 0 if the StatefulSet was deleted. Raises PodError."""
        api, reason = Api(self.url, self.account, API_TIMEOUT_S), ""
        for attempt in range(API_ATTEMPTS):
            if attempt:
                self.pause(API_RETRY_S)
            try:
                scale = api.find(f"statefulsets/{stateful_set}/scale")
                # The field is omitted when it is 0.
                return 0 if scale is None else int(scale["spec"].get("replicas", 0))
            except ApiError as error:
                reason = str(error)
            except ValueError, LookupError, TypeError, AttributeError:
                reason = "the response is not a Scale object"
        raise PodError(
            f"cannot read the replica count of {stateful_set}: {reason}. The node remains a member of the cluster; "
            "if its pod was scaled away, run `trizone node remove`"
        )


def _parser() -> argparse.ArgumentParser:
    common = argparse.ArgumentParser(add_help=False)
    common.add_argument("pod", help="name of this pod")
    common.add_argument("--config", type=Path, required=True, help="path of the resolved cluster.yaml")
    parser = argparse.ArgumentParser(prog="python -m deploy.pod", description="Start or stop a node in Kubernetes.")
    actions = parser.add_subparsers(dest="action", required=True)
    actions.add_parser("start", parents=[common], help="run the node, which joins the cluster if it is new")
    stop = actions.add_parser("stop", parents=[common], help="remove the node if this pod was scaled away")
    stop.add_argument("--api", required=True, metavar="URL", help="URL of the Kubernetes API server")
    stop.add_argument("--account", type=Path, required=True, metavar="DIR", help="directory of the service account")
    return parser


def command_for(arguments: Sequence[str]) -> list[str]:
    """The command to run in place of this process, if any. Exits with the reason on a failure."""
    options = _parser().parse_args(arguments)
    try:
        pod = Pod(options.pod, options.config, load_settings(read_limited(options.config), str(options.config)))
        if options.action == "start":
            return start_command(pod)
        return stop_command(pod, ApiServer(options.api, options.account).replicas_of)
    except (PodError, SettingsError, OSError) as error:
        raise SystemExit(str(error)) from error


if __name__ == "__main__":
    if program := command_for(sys.argv[1:]):
        os.execvp(program[0], program)
