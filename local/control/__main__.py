"""The control process: `python -P -m trizone_server.run local.control OPTIONS_AS_JSON`.

It writes one line of JSON when the cluster has started, and then one for each request on its standard input. It stops
the cluster and exits when its standard input is closed, or on a signal.
"""

from __future__ import annotations

import json
import select
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import BinaryIO

from local.console_api import Json, Refused, Unanswered
from local.control.cluster import ControlledCluster
from local.control.controller import Controller
from local.control.waiting import Waiter
from local.errors import EXIT_USAGE, CommandError, InterruptedByUser, explain
from local.start.options import StartOptions
from local.temporary.cluster import temporary_cluster


def _start_options(given: Json) -> StartOptions:
    return StartOptions(
        config=Path(given["config"]) if given["config"] else None,
        http_port=0,
        # The first region gets the seed.
        regions=",".join(sorted(given["regions"], key=lambda name: name != given["region"])) or None,
        fault_injection=True,
        secure=given["secure"] or None,
        dax=given["dax"] or None,
        partitions=given["partitions"],
        durability=given["durability"],
    )


def _failure(error: CommandError | Refused | Unanswered | OSError) -> Json:
    if isinstance(error, Refused | Unanswered):
        return {"error": str(error), "is_usage": False}
    known = explain(error) if isinstance(error, OSError) else error
    text = f"{known}\nnext: {known.hint}" if known.hint else str(known)
    return {"error": text, "is_usage": known.exit_code == EXIT_USAGE}


def _respond(response: Json) -> None:
    sys.stdout.write(json.dumps(response) + "\n")
    sys.stdout.flush()


def _log(line: str) -> None:
    sys.stderr.write(f"{line}\n")


def _serve(controller: Controller, requests: BinaryIO, stop: int) -> None:
    # The plugin waits for each response, so no request is ever left in the buffer where `select` cannot see it.
    while stop not in select.select([requests.fileno(), stop], [], [])[0] and (line := requests.readline()):
        request = json.loads(line)
        try:
            response = {"result": getattr(controller, request["method"])(**request["arguments"])}
        except (CommandError, Refused, Unanswered) as error:
            response = _failure(error)
        _respond(response)


def main() -> None:
    """Run the cluster for as long as the plugin is there."""
    given = json.loads(sys.argv[1])
    with suppress(InterruptedByUser, BrokenPipeError), ExitStack() as stack:
        try:
            running = stack.enter_context(temporary_cluster(_start_options(given), _log))
        except (CommandError, OSError) as error:
            _respond(_failure(error))
            return
        waiter = Waiter(sys.stdin.fileno(), running.stops.wake)
        folders = running.folder.regions() or {"": running.folder}
        clusters = {
            key: stack.enter_context(closing(ControlledCluster(folders[key], supervisor, waiter)))
            for key, supervisor in running.clusters.items()
        }
        controller = stack.enter_context(closing(Controller(running.folder, clusters, given["region"], waiter)))
        _respond({"result": controller.describe()})
        _serve(controller, sys.stdin.buffer, running.stops.wake)


if __name__ == "__main__":
    main()
