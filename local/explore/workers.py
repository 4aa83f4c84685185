"""Directs the workers of vitest and jest, one file at a time. node/explorer.js is the other end of the connection.

A worker sends these messages, and waits for the response to each:

    file    the names of a file's tests, and the address of its cluster  -> the names of the tests to run
    start   a test is about to run, after the reset                      -> any call to repeat, its rival, the probe
    rival   the rival's call is about to be made                         -> nothing
    repeat  the call to repeat has been reached                          -> where a copy of it must connect, if any
    stop    the teardown is about to run; the origins and the results    -> nothing
    end     the test has ended, perhaps with an error                    -> whether to run it again, and to hide errors

A copy of a call sends `parameters` and `request` before each request, and finally its `outcome`.
"""

import json
from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from pytest_trizone.addresses import Addresses
from pytest_trizone.callers import INVOCATION_ID, TEST_PATH, Call, Origin
from pytest_trizone.clients import Clients
from pytest_trizone.control import Control
from pytest_trizone.errors import TrizoneError
from pytest_trizone.explore.findings import Finding
from pytest_trizone.explore.injections import Injection
from pytest_trizone.explore.outside import Gate
from pytest_trizone.explore.repeating import NOT_MADE_AGAIN, Repetition
from pytest_trizone.explore.runs import Failure, Run
from pytest_trizone.explore.window import Window
from pytest_trizone.races.experiment import Experiment
from pytest_trizone.races.outcomes import Outcome
from pytest_trizone.races.race import CALL_S_MAX
from pytest_trizone.races.stepping import CURRENT, complete
from pytest_trizone.races.tables import Tables

from local.explore.channel import Channel, Listener, Lost
from local.explore.messages import failure_of, origin_of, result_of, step_of
from local.explore.sources import head_of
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

    def __init__(self, name: str, channel: Channel, cluster: Cluster, gate: Gate, *, is_isolated: bool) -> None:
        """`is_isolated` says whether the cluster is reset before each test."""
        self.name = name
        # Whether the test has sent a request while timers were fake, and whether its worker is beyond use
        self.has_fake_timers = self.is_lost = False
        # Of the last run, by Origin.step: the results of the calls that have read a page or sent a batch
        self.results: dict[tuple[str, ...], Json] = {}
        # The destinations of code outside the test files, before the last run
        self.earlier_sends: set[str] = set()
        self._channel = channel
        self._cluster = cluster
        self._gate = gate
        self._is_isolated = is_isolated
        self._has_run = False
        self._tables: Tables | None = None
        # Of the current run
        self._origins: dict[str, Origin] = {}
        self._window: Window | None = None

    def keep_items(self, regions: Collection[str]) -> None:
        """Make every run start with the items of this moment, even without a reset. Raises TrizoneError."""
        if not self._is_isolated and self._tables is None:
            tables = Tables(self._cluster.client_for)
            for region in regions:
                tables.save(region)
            self._tables = tables

    def run(self, injection: Injection | None, limit_s: float | None = None, call_limit_s: float = CALL_S_MAX) -> Run:
        """Run the test once. If its worker hangs or dies, that is the run's failure."""
        self.earlier_sends = self._gate.take()
        run = self._run(injection, limit_s, call_limit_s)
        return self._gate.marked(run, self._gate.take(self.name.partition("::")[0]))

    def _run(self, injection: Injection | None, limit_s: float | None, call_limit_s: float) -> Run:
        self._origins, self._window, self.results = {}, None, {}
        run = Run((), origins=self._origins)
        try:
            try:
                self._prepare(limit_s)
                self._window = Window(self._cluster.control.call, injection)
            except TrizoneError as error:
                run = replace(run, obstacle=f"tests whose cluster could not be prepared, because {error}")
            return self._follow(run, injection, limit_s, call_limit_s)
        except Lost as symptom:
            self.is_lost = True
            run = self._with_requests(run, has_own_faults=False)
            if injection and injection.repeats_call:
                name = run.name_of(Call(injection.operation, injection.position))
                return replace(run, obstacle=f"calls of {name}, because its test then {symptom}")
            return replace(run, failure=Failure(str(symptom), is_stuck=True))

    def _follow(self, run: Run, injection: Injection | None, limit_s: float | None, call_limit_s: float) -> Run:
        """Respond to `start`, and to the messages up to `end`. Raises Lost."""
        repeat = injection if injection and injection.repeats_call else None
        probe = injection and {name: getattr(injection, name) for name in ("kind", "operation", "position")}
        call = repeat and {"name": repeat.operation, "number": repeat.position}
        rival, before_rival = repeat.rival if repeat else None, None
        other = rival and {"name": rival.function, "number": rival.number}
        message = self._respond(limit_s, repeat=call, rival=other, probe=probe)
        if rival and message["type"] == "rival":
            before_rival = Tables(self._cluster.client_for)
            with suppress(TrizoneError):
                before_rival.save(rival.region)
            message = self._respond(limit_s)
        obstacle = NOT_MADE_AGAIN if repeat else ""
        if repeat and message["type"] == "repeat":
            findings, obstacle = self._repeat(repeat, run, call_limit_s, before_rival)
            run, message = replace(run, repeated=findings), self._respond(limit_s)
        self.results = {step_of(result): result for result in message["results"]}
        for origin in message["origins"]:
            is_searched = "response" in origin and injection and injection.kind in ("short-page", "unprocessed")
            self._note(origin, self.results.get(step_of(origin["call"])) if is_searched else None)
        self.has_fake_timers |= bool(message.get("hasFakeTimers"))
        run = self._with_requests(run, has_own_faults=bool(message.get("hasFaults")))
        end = self._respond(limit_s)
        return replace(
            run,
            failure=failure_of(end["error"]) if "error" in end else None,
            obstacle=run.obstacle or ("tests that skip themselves" if end.get("isSkipped") else obstacle),
            allows_repeats=not message.get("noRepeats"),
        )

    def _respond(self, limit_s: float | None, **response: object) -> Json:
        """Respond to the last message, and return the next one. Raises Lost."""
        self._channel.respond(**response)
        return self._channel.receive(limit_s)

    def _with_requests(self, run: Run, *, has_own_faults: bool) -> Run:
        window, self._window = self._window, None
        return window.close(run, has_own_faults=has_own_faults) if window else run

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
            self._respond(limit_s, again=True, ignores=True)
            if self._tables is not None:
                self._tables.restore(self._tables.state())
                self._cluster.control.call("settle")

    def _note(self, origin: Json, result: Json | None = None) -> None:
        self._origins[origin["id"]] = origin_of(origin, self.name.partition("::")[0], head_of, result)

    def _repeat(
        self, injection: Injection, run: Run, limit_s: float, before_rival: Tables | None
    ) -> tuple[list[Finding], str]:
        control, client_for = self._cluster.control.call, self._cluster.client_for
        experiment = Experiment(control, client_for, blocks=True, limit_s=limit_s, reads_consistently=True)
        repetition = Repetition(experiment, injection, lambda: partial(self._call, limit_s), run, before_rival)
        return complete(repetition.results())

    def _call(self, limit_s: float) -> object:
        """Have the worker make a copy of its call, and return the result. This runs as a SteppedCall."""
        with closing(Listener()) as listener:
            self._respond(limit_s, address=listener.address)
            channel, call = listener.accept(limit_s), CURRENT.get()
        if channel is None or call is None:
            raise Lost("did not make its call again")
        with closing(channel):
            while (message := channel.receive(None))["type"] != "outcome":
                parameters = message.get("parameters", {})
                if message["type"] == "parameters":
                    call.on_parameters(message["operation"], parameters)
                else:
                    self._note(origin := message["origin"])
                    headers = {"X-Amz-Target": origin["operation"], INVOCATION_ID: origin["id"]}
                    request = SimpleNamespace(headers=headers, body=message["body"].encode())
                    complete(call.before_request(message["region"], request, blocks=True))
                channel.respond(**parameters)
        call.outgoing += map(Outcome.of, message["outgoing"])
        return result_of(message)


class Workers:
    """The workers of one run of a test command. Must be closed."""

    def __init__(self, mode: str, clients: Clients, gate: Gate, *, watches: bool, keeps_timeouts: bool) -> None:
        """`mode` is "record" for the first run, "explore" for reruns, or "replay".

        Only a worker that `watches` marks the calls in test code, and observes the use of responses.
        """
        self._listener = Listener()
        self._gate = gate
        gate.block(blocks=mode != "record" or not watches)
        self._clients = clients
        settings = {"module": str(_MODULE), "address": self._listener.address, "testPath": TEST_PATH.pattern}
        settings["firewall"] = str(_MODULE.with_name("firewall.js"))
        options = {"mode": mode, "watches": watches, "keepsTimeouts": keeps_timeouts}
        # The command's environment needs these.
        self.variables = {"TRIZONE_EXPLORER": json.dumps(settings | options)}
        # The number of tests that are concurrent or expected to fail
        self.unreported = 0

    def tests(
        self, wanted: Collection[str] | None, is_running: Callable[[], bool], limit_s: float | None = None
    ) -> Generator[WaitingTest]:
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
                self.unreported += file["others"]
                with closing(Cluster(file, self._clients)) as cluster:
                    test = None
                    while test is None or not test.is_lost:
                        name = channel.receive(limit_s)["name"]
                        test = WaitingTest(name, channel, cluster, self._gate, is_isolated=file["isIsolated"])
                        if wanted is None or name in wanted:
                            yield test
                        else:
                            test.release(limit_s, shows_result=False)

    def close(self) -> None:
        self._listener.close()
