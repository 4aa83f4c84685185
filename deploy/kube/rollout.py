"""The rollout controller: `python -m deploy.kube.rollout run|wait`.

It replaces outdated pods, and keeps the nodes' disruption budget in step with their number.

Invariant: a running pod is evicted, not deleted, so its disruption budget also keeps a rollout from overlapping with
the drain of a machine. The controller has no state, so it can be restarted at any time, or run twice.
"""

import argparse
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from itertools import groupby
from typing import Final

from deploy.kube.api import Api, ApiError
from deploy.kube.rollout_plan import NAME_LABEL, Replace, Wait, next_step, nodes_needed

POLL_INTERVAL_S: Final = 2.0
NODE_BUDGET: Final = "poddisruptionbudgets/node"
DONE: Final = "all pods are up to date and ready"


def advance(api: Api, *, replaces: bool) -> str:
    """Describe the state of the rollout and, with `replaces`, take its next step. Raises ApiError."""
    # Read the pods first. A pod that is newer than the list of StatefulSets could otherwise appear outdated.
    pods = api.request("GET", f"pods?labelSelector={NAME_LABEL}%3Dtrizone")["items"]
    stateful_sets = api.request("GET", "statefulsets")["items"]
    if replaces:
        _update_budget(api, nodes_needed(stateful_sets))
    step = next_step(stateful_sets, pods)
    if step is None:
        return DONE
    if isinstance(step, Wait):
        return f"waiting: {step.reason}"
    if replaces:
        _replace(api, step)
    return f"replacing {step.pod['metadata']['name']}"


def _update_budget(api: Api, needed: int) -> None:
    budget = api.find(NODE_BUDGET)
    if budget and budget["spec"].get("minAvailable") != needed:
        api.request("PUT", NODE_BUDGET, budget | {"spec": budget["spec"] | {"minAvailable": needed}})


def _replace(api: Api, step: Replace) -> None:
    metadata = step.pod["metadata"]
    name, options = metadata["name"], {"preconditions": {key: metadata[key] for key in ("uid", "resourceVersion")}}
    if step.is_stuck:
        api.request("DELETE", f"pods/{name}", options)
    else:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}, "deleteOptions": options}
        api.request("POST", f"pods/{name}/eviction", eviction)


def states(api: Api, *, replaces: bool, pause: Callable[[float], None] = time.sleep) -> Iterator[str]:
    """Advance the rollout forever, and yield each state. Exits if this pod's service account has been deleted."""
    while True:
        try:
            yield advance(api, replaces=replaces)
        except ApiError as error:
            if error.status == HTTPStatus.UNAUTHORIZED:
                raise SystemExit(str(error)) from error
            is_over_budget = error.status == HTTPStatus.TOO_MANY_REQUESTS and "disruption budget" in str(error)
            yield "waiting for the disruption budget" if is_over_budget else f"retrying: {error}"
        pause(POLL_INTERVAL_S)


def main(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(
        prog="python -m deploy.kube.rollout", description="Replace outdated pods, one at a time across all zones."
    )
    parser.add_argument("action", choices=("run", "wait"), help="run the controller, or wait until it has finished")
    replaces = parser.parse_args(arguments).action == "run"
    for state, _ in groupby(states(Api(), replaces=replaces)):
        sys.stdout.write(f"{state}\n")
        if state == DONE and not replaces:
            return


if __name__ == "__main__":
    # The first process of a container ignores signals that it has no handler for.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    main(sys.argv[1:])
