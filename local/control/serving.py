"""Executes the requests of the control API one at a time, on the main thread, until a stop signal."""

import selectors
import socket
import sys
import traceback
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import ExitStack, closing, suppress
from functools import cache
from http import HTTPStatus
from pathlib import Path
from queue import SimpleQueue
from typing import Final

import orjson
from pydantic import ConfigDict, ValidationError, validate_call

from dynamo.arns import use_account
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser, explain
from local.base.signals import StopRequests
from local.clients.console_api import NoResponse, Refused
from local.control.access import Login, control_directory
from local.control.cluster import ControlledCluster
from local.control.controller import METHODS, Controller
from local.control.http import Application, ControlServer, Reply, failure
from local.control.listening import USED_FILE
from local.control.waiting import Waiter
from local.data_dir.folder import ClusterFolder
from local.forking.client import ForkServer
from local.supervision.supervisor import Supervisor
from runtime.garbage import end_start_up
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from topology.settings.certificates import certificates_of
from wire.tls_roles import ROUTER

# How often the routers are polled for a held write while a failover is armed.
FAILOVER_POLL_S: Final = 0.01
# The wait needs a timeout, because a signal that is delivered to another thread does not wake the main thread.
IDLE_S: Final = 1.0
_GC_THRESHOLDS: Final = (700, 10, 10)


def log(line: str) -> None:
    sys.stderr.write(f"{line}\n")


def reply_to(error: CommandError | Refused | NoResponse | OSError) -> Reply:
    """Convert an error from a request, or from the start of the cluster, to a response."""
    if isinstance(error, Refused | NoResponse):
        return failure(HTTPStatus.SERVICE_UNAVAILABLE, str(error))
    known = explain(error) if isinstance(error, OSError) else error
    status = HTTPStatus.BAD_REQUEST if known.exit_code == EXIT_USAGE else HTTPStatus.SERVICE_UNAVAILABLE
    return failure(status, str(known), known.hint)


@cache
def _checked(method: str) -> Callable[..., Json | None]:
    function: Callable[..., Json | None] = getattr(Controller, method)
    return validate_call(config=ConfigDict(strict=True))(function)


def execute(controller: Controller, method: str, arguments: Json) -> Reply:
    """Check the arguments against the method's annotations, and call it. Raises InterruptedByUser."""
    if method not in METHODS:
        text = f"unknown method {method!r}{did_you_mean(method, METHODS)}"
        return failure(HTTPStatus.NOT_FOUND, text, f"use one of: {', '.join(METHODS)}")
    # Python's parser accepts values that the routers' does not, such as integers of over 64 bits. A seed is exempt,
    # because file names and environment variables need not be UTF-8.
    for name in sorted(arguments.keys() - {"seed", "seed_parameters"}):
        try:
            orjson.dumps(arguments[name])
        except orjson.JSONEncodeError as error:
            return failure(HTTPStatus.BAD_REQUEST, f"wrong arguments for {method}: {name}: {str(error).lower()}")
    if controller.reset_error is not None and method != "reset":
        return reply_to(controller.reset_error)
    try:
        controller.reload()
        return HTTPStatus.OK, _checked(method)(controller, **arguments) or {}
    except ValidationError as error:
        problems = (f"{'.'.join(map(str, one['loc']))}: {one['msg'].lower()}" for one in error.errors()[:3])
        return failure(HTTPStatus.BAD_REQUEST, f"wrong arguments for {method}: {'; '.join(problems)}")
    except (CommandError, Refused, NoResponse, OSError) as error:
        return reply_to(error)
    except InterruptedByUser:
        raise
    except Exception as error:
        log(traceback.format_exc())
        return failure(HTTPStatus.INTERNAL_SERVER_ERROR, f"{method} failed unexpectedly: {error!r}")


def _run(controller: Controller, listener: socket.socket, login: Login, stops: StopRequests) -> None:
    requests: SimpleQueue[tuple[str, Json, Future[Reply]]] = SimpleQueue()
    arrived, notify = socket.socketpair()

    def call(method: str, arguments: Json) -> Reply:
        reply: Future[Reply] = Future()
        requests.put((method, arguments, reply))
        notify.send(b"x")
        return reply.result()

    settings = controller.settings
    certificates = certificates_of(settings, ROUTER, settings.routers[0].id)
    tls = None if certificates is None else certificates.server("http/1.1", "none")
    ControlServer(listener, Application(login.accepts, call), tls).start()
    end_start_up(_GC_THRESHOLDS)
    with arrived, notify, selectors.DefaultSelector() as selector:
        selector.register(arrived, selectors.EVENT_READ)
        selector.register(stops.wake, selectors.EVENT_READ)
        while not stops.take():
            selector.select(FAILOVER_POLL_S if controller.needs_polling else IDLE_S)
            if requests.empty():
                controller.poll()
                continue
            arrived.recv(1)
            method, arguments, reply = requests.get()
            result = execute(controller, method, arguments)
            # A router that has just been restarted must hold the next write too.
            controller.poll()
            reply.set_result(result)
            controller.finish_reset()


def serve(
    folder: ClusterFolder,
    supervisors: Mapping[str, Supervisor],
    stops: StopRequests,
    listener: socket.socket,
    *,
    is_owned: bool,
) -> None:
    """Serve the API until a stop signal. `supervisors` is keyed by region, or by "" for a single cluster.

    `is_owned` means that the cluster has a single client, which can start a new cluster if a repair fails.
    """
    with suppress(InterruptedByUser), ExitStack() as stack:
        waiter = Waiter(stops.wake)
        clusters = {
            key: stack.enter_context(closing(ControlledCluster(folder.region(key), supervisor, waiter)))
            for key, supervisor in supervisors.items()
        }
        controller = stack.enter_context(closing(Controller(folder, clusters, waiter, is_owned=is_owned)))
        _run(controller, listener, Login(folder, is_owned=is_owned), stops)


def serve_for_running_cluster(data: Path, listener: socket.socket) -> None:
    root = ClusterFolder(data)
    use_account(root.account_id())
    (control_directory(root) / USED_FILE).touch()
    with ForkServer() as forks, StopRequests() as stops:
        supervisors = {
            key: Supervisor(folder, folder.settings(), stops, log, die_with_parent=False, forks=forks)
            for key, folder in (root.regions() or {"": root}).items()
        }
        serve(root, supervisors, stops, listener, is_owned=False)
