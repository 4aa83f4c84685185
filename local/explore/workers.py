"""Directs the workers of vitest and jest, one file at a time. node/explorer.js is the other end of the connection.

A worker sends these messages, and waits for the response to each:

    file    the names of a file's tests, and the address of its cluster  -> the names of the tests to run
    start   a test is about to run, after the reset                      -> the call to repeat, if any
    repeat  that call has been reached                                   -> where a copy of it must connect, if any
    stop    the test's teardown is about to run; the requests' origins   -> nothing
    end     the test has ended, perhaps with an error                    -> whether to run it again, and to hide errors

A copy of a call sends `parameters` and `request` before each request, and finally its `outcome`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from pytest_trizone.addresses import Addresses
from pytest_trizone.callers import INVOCATION_ID, TEST_PATH, Origin
from pytest_trizone.clients import Clients
from pytest_trizone.control import Control
from pytest_trizone.errors import TrizoneError
from pytest_trizone.explore.planning import Injection
from pytest_trizone.explore.repeating import NOT_MADE_AGAIN, Repetition
from pytest_trizone.explore.runs import Failure, Run
from pytest_trizone.explore.window import Window
from pytest_trizone.races.experiment import Experiment
from pytest_trizone.races.race import CALL_S_MAX
from pytest_trizone.races.stepping import CURRENT, complete
from pytest_trizone.races.tables import Tables

from local.explore.channel import Channel, Listener, Lost
from local.explore.messages import failure_of, origin_of, result_of
from local.explore.running import source_of
from runtime.json_type import Json
from wire.callers import CALLER_HEADER, OWN_CALLER

_MODULE: Final = Path(__file__).with_name("node") / "explorer.js"


class Cluster:
    """The cluster that a file's tests use, which may be the worker's own. Must be closed."""

    def __init__(self, file: Json, clients: Clients) -> None:
        self.control = Control(file["url"], file.get("caFile", ""))
        self._clients = clients

    def client_for(self, region: str) -> Any:
        """Return a boto3 client whose requests are neither logged nor given faults."""
        self._clients.prepare()
        client = self._clients.get(Addresses.of(self.control.call("describe")), "client", "dynamodb", region)
        client.meta.events.register("before-send", _mark_as_own, unique_id=OWN_CALLER)
        return client

    def close(self) -> None:
        self.control.close()
        self._clients.close()


def _mark_as_own(request: Any, **_: object) -> None:
    request.headers[CALLER_HEADER] = OWN_CALLER


class WaitingTest:
    """A test whose worker waits to be told how to run it."""

    def __init__(self, name: str, channel: Channel, cluster: Cluster, *, is_isolated: bool) -> None:
        """`is_isolated` says whether the cluster is reset before each test."""
        self.name = name
        # Whether the test has sent a request while timers were fake, and whether its worker is beyond use
        self.has_fake_timers = self.is_lost = False
        self._channel = channel
        self._cluster = cluster
        self._is_isolated = is_isolated
        self._has_run = False
        self._tables: Tables | None = None

    def keep_items(self, regions: Collection[str]) -> None:
        """Make every run start with the items of this moment, even without a reset. Raises TrizoneError."""
        if not self._is_isolated and self._tables is None:
            tables = Tables(self._cluster.client_for)
            for region in regions:
                tables.save(region)
            self._tables = tables

    def run(self, injection: Injection | None, limit_s: float | None = None, call_limit_s: float = CALL_S_MAX) -> Run:
        origins: dict[str, Origin] = {}
        run = Run((), origins=origins, source_of=source_of)
        window, obstacle = None, ""
        try:
            try:
                self._prepare(limit_s)
                window = Window(self._cluster.control.call, injection)
            except TrizoneError as error:
                obstacle = f"tests whose cluster could not be prepared, because {error}"
            repeat = injection if injection and injection.repeats_call else None
            self._channel.respond(repeat=repeat and {"name": repeat.operation, "number": repeat.position})
            message, repeated, problem = self._channel.receive(limit_s), list[Any](), NOT_MADE_AGAIN if repeat else ""
            if repeat and message["type"] == "repeat":
                repeated, problem = self._repeat(repeat, run, origins, call_limit_s)
                self._channel.respond()
                message = self._channel.receive(limit_s)
            origins |= {one["id"]: self._origin_of(one) for one in message["origins"]}
            self.has_fake_timers |= bool(message.get("hasFakeTimers"))
            closed, window = window, None
            run = closed.close(run, has_own_faults=bool(message.get("hasFaults"))) if closed else run
            self._channel.respond()
            end = self._channel.receive(limit_s)
            return replace(
                run,
                failure=failure_of(end["error"]) if "error" in end else None,
                obstacle=obstacle
                or run.obstacle
                or problem
                or "tests that skip themselves" * bool(end.get("isSkipped")),
                allows_repeats=not message.get("noRepeats"),
                repeated=repeated,
            )
        except Lost as symptom:
            self.is_lost = True
            return replace(window.close(run, has_own_faults=False) if window else run, failure=Failure(str(symptom)))

    def release(self, limit_s: float | None, *, shows_result: bool) -> None:
        """Let the worker go on. Unless it `shows_result`, the framework sees no error."""
        # Without a reset, later tests may need what this one stores when nothing goes wrong.
        if not self.is_lost and (not self._has_run or self._tables is not None):
            self.run(None, limit_s)
        self._channel.respond(ignores=not shows_result)

    def _prepare(self, limit_s: float | None) -> None:
        """Bring the worker to the start of a run. Raises Lost and TrizoneError."""
        has_run, self._has_run = self._has_run, True
        if has_run:
            self._channel.respond(again=True, ignores=True)
            self._channel.receive(limit_s)
            if self._tables is not None:
                self._tables.restore(self._tables.state())
                self._cluster.control.call("settle")

    def _origin_of(self, message: Json) -> Origin:
        return origin_of(message, self.name.partition("::")[0], source_of)

    def _repeat(self, injection: Injection, run: Run, origins: dict[str, Origin], limit_s: float) -> Any:
        cluster = self._cluster
        experiment = Experiment(
            cluster.control.call, cluster.client_for, blocks=True, limit_s=limit_s, reads_consistently=True
        )
        return complete(Repetition(experiment, injection, lambda: partial(self._call, origins, limit_s), run).results())

    def _call(self, origins: dict[str, Origin], limit_s: float) -> object:
        """Have the worker make a copy of its call, and return the result. This runs as a SteppedCall."""
        with closing(Listener()) as listener:
            self._channel.respond(address=listener.address)
            self._channel.receive(limit_s)
            channel, call = listener.accept(limit_s), CURRENT.get()
        if channel is None or call is None:
            raise Lost("did not make its call again")
        with closing(channel):
            while (message := channel.receive(None))["type"] != "outcome":
                parameters = message.get("parameters", {})
                if message["type"] == "parameters":
                    call.on_parameters(message["operation"], parameters)
                else:
                    origins[message["origin"]["id"]] = self._origin_of(message["origin"])
                    headers = {"X-Amz-Target": message["target"], INVOCATION_ID: message["origin"]["id"]}
                    request = SimpleNamespace(headers=headers, body=message["body"].encode())
                    complete(call.before_request(message["region"], request, blocks=True))
                channel.respond(**parameters)
        return result_of(message)


class Workers:
    """The workers of one run of a test command. Must be closed."""

    def __init__(self, mode: str, clients: Clients) -> None:
        """`mode` is "record" for the first run, "explore" for reruns, or "replay"."""
        self._listener = Listener()
        self._clients = clients
        settings = {"module": str(_MODULE), "address": self._listener.address, "testPath": TEST_PATH.pattern}
        # The command's environment needs these.
        self.variables = {"TRIZONE_EXPLORER": json.dumps(settings | {"mode": mode})}

    def tests(
        self, wanted: Collection[str] | None, is_running: Callable[[], bool], limit_s: float | None = None
    ) -> Generator[WaitingTest, None, None]:
        """Yield each wanted test (None for all) when it is about to run. The caller must release it.

        The iteration ends with the command, or if nothing happens for `limit_s`.
        """
        while channel := self._listener.accept(limit_s, is_running):
            # A worker closes its connection at the end of its file.
            with closing(channel), suppress(Lost):
                file = channel.receive(limit_s)
                names = [name for name in file["names"] if wanted is None or name in wanted]
                if names and not file["isIsolated"]:
                    names = file["names"][: file["names"].index(names[-1]) + 1]
                channel.respond(names=names)
                with closing(Cluster(file, self._clients)) as cluster:
                    test = None
                    while test is None or not test.is_lost:
                        name = channel.receive(limit_s)["name"]
                        test = WaitingTest(name, channel, cluster, is_isolated=file["isIsolated"])
                        if wanted is None or name in wanted:
                            yield test
                        else:
                            test.release(limit_s, shows_result=False)

    def close(self) -> None:
        self._listener.close()
