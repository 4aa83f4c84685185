"""Python functions run in an environment like Lambda's, and their failures are contained."""

import asyncio
import json
import os
import re
import tomllib
import venv
from contextlib import asynccontextmanager
from pathlib import Path

import psutil
import pytest
import uvloop
from packaging.requirements import Requirement

from access.accounts import load_accounts
from access.sessions import identify
from runtime.clock import ManualClock, SystemClock
from services.triggers.batches import DeliveryFailure
from services.triggers.names import Names
from services.triggers.processes import CREDENTIALS_MS, IDLE_S_MAX, ProcessLimit, ProcessPool
from services.triggers.programs import program_of
from topology.settings.functions import FunctionSettings
from topology.settings.loader import load_settings

pytestmark = pytest.mark.integration

ARN = "arn:aws:lambda:us-east-1:000000000000:function:f"
SETTINGS = load_settings("", "test")
EVAL = "import os, sys\ndef handler(event, context): return eval(event)"


@asynccontextmanager
async def pool_of(
    root, target="f.py:handler", *, limit=None, clock=None, printed=None, cluster=SETTINGS, inherited=None, **settings
):
    """A process pool for a function that is configured in a cluster.yaml in the directory `root`."""
    function = Names(SETTINGS, root).located(FunctionSettings(name="f", target=target, **settings))
    program = program_of(function, ARN, SETTINGS.routers[0], os.environ | (inherited or {}), cluster)
    pool = ProcessPool(program, 2, limit or ProcessLimit(1), printed or (lambda _: None), clock or SystemClock())
    try:
        yield pool
    finally:
        await pool.end_idle(0)


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def call_once(directory, target="f.py:handler", event="", **settings):
    async def run():
        async with pool_of(directory, target, **settings) as pool:
            result = await pool.invoke(json.dumps(event).encode())
        return result.reason if isinstance(result, DeliveryFailure) else json.loads(result)

    return uvloop.run(run())


@pytest.mark.slow
@pytest.mark.rotating("services/triggers")
@pytest.mark.parametrize(
    ("code", "reason"),
    [
        ("1 / 0", "ZeroDivisionError: division by zero"),
        ("sys.exit(3)", "SystemExit: 3"),
        ("os._exit(3)", "exited with status 3"),
        ("os.kill(os.getpid(), 9)", "exited with signal 9"),
        ("input()", "EOFError"),
        ("object()", "cannot be written as JSON"),
        ("'x' * 7_000_000", "longer than"),
        ("any(print('+1') for _ in iter(int, 1))", "timed out after 2 s"),
    ],
)
def test_failed_lambda_invocation_reports_the_cause_and_the_next_invocation_succeeds(
    tmp_path: Path, code: str, reason: str
) -> None:
    write(tmp_path, {"f.py": EVAL})

    async def run() -> None:
        async with pool_of(tmp_path, timeout_ms=2000 if "timed out" in reason else 30_000) as pool:
            assert reason in (await pool.invoke(json.dumps(code).encode())).reason
            assert await pool.invoke(b'"context.get_remaining_time_in_millis() > 0"') == b"true\n"

    uvloop.run(run())


@pytest.mark.slow
@pytest.mark.rotating("services/triggers")
def test_function_process_is_reused_until_a_source_file_changes(tmp_path: Path) -> None:
    async def run() -> None:
        async with pool_of(tmp_path) as pool:

            async def call_with(name: str, text: str) -> bytes | DeliveryFailure:
                await asyncio.to_thread(write, tmp_path, {name: text})
                return await pool.invoke(b"0")

            assert not (await pool.invoke(b"0")).is_attempt
            assert "cannot be imported: SyntaxError" in (await call_with("f.py", "def")).reason
            assert not await pool.has_changed()
            write(tmp_path, {"f.py": "import os\ndef handler(*_): return os.getpid()", "util.py": "X = 1"})
            assert [await pool.has_changed(), await pool.has_changed()] == [True, False]
            assert await pool.invoke(b"0") == await pool.invoke(b"0")
            assert await call_with("f.py", "import util\ndef handler(*_): return util.X") == b"1\n"
            assert await call_with("util.py", "X = 2") == b"2\n"

    uvloop.run(run())


@pytest.mark.parametrize(
    ("target", "line", "more_files"),
    [
        pytest.param("app.h.handler", "from app.util import X", [], id="Lambda's notation"),
        pytest.param("app/h.handler", "from .util import X", [], id="Lambda's notation with a slash"),
        pytest.param("app/h.py:handler", "from shared import X", ["shared.py"], id="a module in the root"),
        pytest.param("app/h.py:handler", "from util import X", ["app/__init__.py"], id="a sibling by its bare name"),
        pytest.param("{}/app/h.py:handler", "from .util import X", ["app/__init__.py"], id="a package"),
        pytest.param("{}/app/h.py:handler", "from app.util import X", [], id="no __init__.py"),
        pytest.param("{}/app/h.py:handler", "from .util import X", [], id="no __init__.py, relative"),
        pytest.param(
            "app/h.py:handler",
            "from queue import Queue; X = 7",
            ["app/queue.py", "app/__init__.py"],
            id="the standard library",
        ),
        pytest.param("app.h.handler", "from server.x import X", ["server/x.py"], id="a name that Trizone uses"),
    ],
)
def test_handler_imports_are_resolved_from_the_project_root(tmp_path, target, line, more_files) -> None:
    handler = f"{line}\nimport os\ndef handler(*_): return X, __name__, os.environ['LAMBDA_TASK_ROOT']"
    write(tmp_path, {"app/h.py": handler, **dict.fromkeys(["app/util.py", *more_files], "X = 7")})
    assert call_once(tmp_path, target.format(tmp_path)) == [7, "app.h", str(tmp_path)]


@pytest.mark.parametrize(
    ("name", "more_files"), [("config", []), ("config", ["fns/__init__.py"]), ("secrets", []), ("fns", [])]
)
def test_function_imports_prefer_modules_in_the_directory_of_the_handler(tmp_path, name, more_files) -> None:
    files = {"fns/h.py": f"from {name} import X\ndef handler(*_): return X", f"fns/{name}.py": "X = 7"}
    write(tmp_path, {"config.py": "X = 0", **files, **dict.fromkeys(more_files, "")})
    assert call_once(tmp_path, "fns/h.py:handler") == 7


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("def handle(event, context): pass", "no handler 'handler'; its functions: handle"),
        ("def handler(event): pass", "takes two arguments"),
        ("async def handler(event, context): pass", "cannot be async"),
    ],
)
def test_function_fails_to_load_if_its_handler_is_missing_or_has_a_wrong_signature(tmp_path, text, reason) -> None:
    write(tmp_path, {"f.py": text})
    assert re.match(f"the function cannot be imported: .*{reason}", call_once(tmp_path))


def test_function_gets_lambdas_log_format_context_and_environment_variables(tmp_path) -> None:
    code = """
import logging, os
def handler(event, context):
    logging.getLogger().info("hidden")
    logging.getLogger().setLevel(logging.INFO)
    logging.getLogger("app").info("order %d", 7)
    identity = context.identity.cognito_identity_id
    return context.aws_request_id, [context.tenant_id, identity, context.memory_limit_in_mb], dict(os.environ)
"""
    write(tmp_path, {"f.py": code})
    printed = bytearray()
    given = {"STAGE": "dev", "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": 512}
    request_id, context, variables = call_once(tmp_path, env=given, printed=printed.extend)
    assert re.fullmatch(rf"\[INFO\]\t[-0-9]+T[:.0-9]+Z\t{request_id}\torder 7\n", printed.decode())
    assert context == [None, None, "512"]
    wanted = {"STAGE": "dev", "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST", "_HANDLER": "f.handler"}
    assert wanted.items() <= variables.items()


def test_function_with_a_custom_interpreter_can_import_its_venv_packages_and_boto3(tmp_path) -> None:
    venv.create(tmp_path / "env", symlinks=True)
    write(next(tmp_path.glob("env/lib/*/site-packages")), {"theirs.py": "X = 7"})
    write(tmp_path, {"f.py": "import boto3, theirs\nfrom importlib.util import find_spec\n" + EVAL})
    code = "theirs.X, callable(boto3.client), find_spec('orjson')"
    assert call_once(tmp_path, event=code, python="env/bin/python") == [7, True, None]


SENDER = """
def headers_of(call):
    seen = []
    def refuse(request, **_):
        seen.append(request.headers.get("x-trizone-caller"))
        raise InterruptedError
    call.__self__.meta.events.register("before-send", refuse)
    try:
        call()
    except InterruptedError:
        return seen
"""
CALLER = """import sys, sender
def handler(event, context):
    was_imported = "botocore" in sys.modules
    import boto3
    from app.störe import tables
    return was_imported, tables(), sender.headers_of(boto3.client("dynamodbstreams").list_streams)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("enabled", "header"), [(True, "app/st%C3%B6re.py%3A2%20in%20tables"), (False, None)])
def test_lambda_requests_include_the_calling_source_line_only_with_fault_injection_on(
    tmp_path, enabled, header
) -> None:
    store = "import boto3, sender\ndef tables(): return sender.headers_of(boto3.client('dynamodb').list_tables)"
    write(tmp_path, {"app/f.py": CALLER, "app/störe.py": store, "sender.py": SENDER, "sender-1.dist-info/RECORD": ""})
    cluster = load_settings(f"fault_injection: {{enabled: {enabled}}}", "test")
    assert call_once(tmp_path, "app.f.handler", cluster=cluster) == [False, [header], [None]]


def test_boto3_is_a_required_dependency_of_the_project() -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    assert "boto3" in [Requirement(line).name for line in project["dependencies"]]


@pytest.mark.slow
@pytest.mark.rotating("services/triggers")
def test_lambda_processes_start_on_demand_and_exit_when_idle(tmp_path) -> None:
    write(tmp_path, {"f.py": EVAL})
    limit, clock, before = ProcessLimit(2), ManualClock(), set(psutil.Process().children())

    def running() -> set[int]:
        return {child.pid for child in set(psutil.Process().children()) - before}

    async def pid_of(pool: ProcessPool) -> int:
        pid = int(await pool.invoke(b'"os.getpid()"'))
        assert len(running()) <= 2
        return pid

    async def run() -> None:
        options = {"limit": limit, "clock": clock}
        async with (
            pool_of(tmp_path, **options) as first,
            pool_of(tmp_path, **options) as second,
            pool_of(tmp_path, **options) as third,
        ):
            assert running() == set()
            await pid_of(first)
            kept = await pid_of(second)
            clock.advance(IDLE_S_MAX)
            newest = await pid_of(third)
            assert running() == {kept, newest}
            await second.end_idle()
            await third.end_idle()
            assert running() == {newest}
            assert len(await asyncio.gather(*map(pid_of, (first, second, third, first)))) == 4
        assert running() == set()

    uvloop.run(run())


ACCESS = """
session_secret: a-secret-of-at-least-32-characters
roles:
  app: {trust_policy: {Statement: {Effect: Deny, Principal: "*", Action: "sts:AssumeRole"}}}
"""
OPERATOR = {"AWS_ACCESS_KEY_ID": "root", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_PROFILE": "admin"}


def with_access_file(directory):
    write(directory, {"f.py": EVAL, "access.yaml": ACCESS})
    return load_settings(f"security: {{access_file: {directory / 'access.yaml'}}}", "test")


def test_a_function_without_a_role_finds_no_credentials(tmp_path: Path) -> None:
    write(tmp_path, {".aws/credentials": "[default]\naws_access_key_id = root\naws_secret_access_key = secret"})
    options = {"cluster": with_access_file(tmp_path), "inherited": OPERATOR | {"HOME": str(tmp_path)}}
    # The first condition keeps boto3 from asking an instance metadata service.
    code = "os.environ['AWS_EC2_METADATA_DISABLED'] == 'true' and __import__('boto3').Session().get_credentials()"
    assert call_once(tmp_path, event=code, **options) is None
    assert "the access file has no role other" in call_once(tmp_path, event="1", role="other", **options)


def test_the_credentials_of_a_role_are_replaced_before_they_expire(tmp_path: Path) -> None:
    clock, cluster = ManualClock(), with_access_file(tmp_path)

    async def grant_of(pool: ProcessPool, access: str = ACCESS):
        variables = json.loads(await pool.invoke(b'"dict(os.environ)"'))
        accounts = load_accounts(access.encode(), "test")
        return identify(accounts, variables["AWS_ACCESS_KEY_ID"], variables["AWS_SESSION_TOKEN"]).grant

    async def run() -> None:
        async with pool_of(tmp_path, cluster=cluster, inherited=OPERATOR, clock=clock, role="app") as pool:
            first = await grant_of(pool)
            assert first.role == "app"
            clock.advance(60)
            assert await grant_of(pool) == first
            clock.advance(CREDENTIALS_MS / 1000 - 120)
            assert (await grant_of(pool)).expires_ms == clock.wall_ms() + CREDENTIALS_MS
            rotated = ACCESS.replace("a-secret", "another-secret")
            write(tmp_path, {"access.yaml": rotated})
            assert (await grant_of(pool, rotated)).role == "app"
            write(tmp_path, {"access.yaml": "broken: ["})
            assert (await grant_of(pool, rotated)).role == "app"

    uvloop.run(run())
