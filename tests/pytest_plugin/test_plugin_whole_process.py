"""Requests outside tests, and those of threads, subprocesses and pools, in a project with a stand-in for AWS."""

from pathlib import Path
from textwrap import dedent

import pytest
from plugin_helpers import run_python

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("plugins/pytest", "local/control", "local/temporary")]

PYTEST = ("-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider")
DEVELOPER = {"AWS_DEFAULT_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "developer", "AWS_SECRET_ACCESS_KEY": "secret"}
REFUSAL = "sent a DynamoDB request outside a test, where it has no cluster"
# Each request names a table after its sender. The cluster has no such table, and the stand-in accepts any.
SHOP = """
    import os, subprocess, sys
    import boto3

    CLIENT = boto3.client("dynamodb")

    def send(sender, is_explicit=False):
        given = {"endpoint_url": os.environ["AWS_ENDPOINT_URL"]}
        client = boto3.client("dynamodb", **given) if is_explicit else CLIENT
        try:
            client.describe_table(TableName=sender)
        except client.exceptions.ResourceNotFoundException:
            os.write(os.open("served", os.O_WRONLY | os.O_APPEND | os.O_CREAT), f"{sender}\\n".encode())

    def send_in_child(sender, **options):
        subprocess.run([sys.executable, "-c", f"import shop; shop.send({sender!r}, True)"], **options)

    def variables():
        key = boto3._get_default_session().get_credentials().access_key
        return os.environ.get("AWS_ENDPOINT_URL_DYNAMODB"), key
"""


def write(project: Path, *, is_autouse: bool = True, **modules: str) -> None:
    (project / "pytest.ini").write_text(f"[pytest]\npythonpath = .\ntrizone_autouse = {is_autouse}\n")
    (project / "served").touch()
    for name, source in {"shop": SHOP, **modules}.items():
        (project / f"{name}.py").write_text(dedent(source))


def served(project: Path) -> set[str]:
    """The senders whose requests have reached a cluster."""
    return set((project / "served").read_text().split())


def test_whole_suite_reaches_the_cluster_at_every_moment_except_in_no_trizone_tests(tmp_path: Path) -> None:
    plugin = """
        import atexit, shop
        shop.send("plugin")
        atexit.register(shop.send, "atexit")
        atexit.register(shop.send_in_child, "child-at-exit")
    """
    conftest = """
        import os, sys, shop
        shop.CLIENT.create_table(
            TableName="early",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        os.system(f"{sys.executable} -c \\"import shop; shop.send('shell')\\"")
        os.environ.setdefault("AWS_ENDPOINT_URL_DYNAMODB_STREAMS", "the project's")

        def pytest_runtest_logfinish(): shop.send("between-tests")
        def pytest_unconfigure(): shop.send("unconfigure", is_explicit=True)
    """
    tests = """
        import os, threading
        from concurrent.futures import ThreadPoolExecutor
        import boto3, pytest, shop

        POOL, GO = ThreadPoolExecutor(1), threading.Event()
        TIMER = threading.Timer(0, shop.send, ["late-timer"])
        LATE = threading.Thread(target=lambda: (GO.wait(), TIMER.start()), daemon=True)

        def test_with_the_cluster():
            assert shop.CLIENT.list_tables()["TableNames"] == ["early"]
            LATE.start()
            POOL.submit(shop.send, "pool").result()
            kept = [name for name in os.environ if name in ("AWS_ENDPOINT_URL", "AWS_REGION") or "KEY" in name]
            shop.send_in_child("child", env={name: os.environ[name] for name in [*kept, "AWS_DEFAULT_REGION"]})

        @pytest.mark.no_trizone
        def test_without_it():
            assert os.environ["AWS_ENDPOINT_URL_DYNAMODB_STREAMS"] == "the project's"
            GO.set()
            LATE.join()
            TIMER.join()
            shop.send("exempt")
            POOL.submit(shop.send, "exempt-pool").result()
            (thread := threading.Thread(target=shop.send, args=["exempt-thread"])).start()
            thread.join()
            shop.send_in_child("exempt-child")
    """
    write(tmp_path, early=plugin, conftest=conftest, test_it=tests)
    output, unredirected = run_python(tmp_path, *PYTEST, "-p", "trizone", "-p", "early", **DEVELOPER)
    assert unredirected == ["exempt", "exempt-pool", "exempt-thread", "exempt-child"], output
    assert "2 passed" in output, output
    outside_tests = {"plugin", "shell", "between-tests", "late-timer", "unconfigure", "atexit", "child-at-exit"}
    assert served(tmp_path) == {"pool", "child", *outside_tests}, output


def test_xdist_controller_is_guarded_and_its_workers_keep_no_trizone(tmp_path: Path) -> None:
    conftest = """
        import shop

        def pytest_sessionfinish(session):
            if not hasattr(session.config, "workerinput"):
                shop.send("controller")
    """
    tests = """
        import pytest, shop

        @pytest.mark.no_trizone
        def test_it(): shop.send("exempt")
    """
    write(tmp_path, conftest=conftest, test_it=tests)
    output, unredirected = run_python(tmp_path, *PYTEST, "-p", "trizone", "-p", "xdist", "-n", "1", **DEVELOPER)
    assert (unredirected, served(tmp_path)) == (["exempt"], {"controller"}), output


def test_request_that_cannot_have_a_cluster_fails_and_names_its_line(tmp_path: Path) -> None:
    conftest = """
        import atexit, shop
        shop.send_in_child("child")
        atexit.register(shop.send, "atexit")
    """
    write(tmp_path, conftest=conftest)
    # The hidden sitecustomize still runs.
    (tmp_path / "site").mkdir()
    (tmp_path / "site" / "sitecustomize.py").write_text("print('customized')")
    output, unredirected = run_python(tmp_path, *PYTEST, "-s", "-p", "trizone", PYTHONPATH="site", **DEVELOPER)
    assert unredirected == []
    assert (output.count(f"shop.py:11 {REFUSAL}"), output.count("customized")) == (2, 2), output


def test_request_at_import_time_does_not_reset_a_running_cluster(tmp_path: Path) -> None:
    write(tmp_path, conftest="import shop; shop.send('import')")
    output, unredirected = run_python(tmp_path, *PYTEST, "-p", "trizone", TRIZONE_CONNECT="unused", **DEVELOPER)
    assert (unredirected, f"shop.py:11 {REFUSAL}" in output) == ([], True), output


def test_run_is_refused_if_an_earlier_plugin_has_created_a_client(tmp_path: Path) -> None:
    write(tmp_path)
    output, _ = run_python(tmp_path, *PYTEST, "-p", "shop", "-p", "trizone", **DEVELOPER)
    assert "put `-p trizone` first in addopts" in output


def test_whole_suite_loads_no_sdk_and_starts_no_process_until_something_needs_them(tmp_path: Path) -> None:
    tests = """
        import os, sys, pytest

        @pytest.mark.no_trizone
        @pytest.mark.parametrize("_", range(2))
        def test_it(_):
            assert "botocore" not in sys.modules
            pytest.raises(ChildProcessError, os.waitpid, -1, os.WNOHANG)
    """
    write(tmp_path, test_it=tests)
    assert "2 passed" in run_python(tmp_path, *PYTEST, "-p", "trizone")[0]


def test_pool_workers_of_every_start_method_follow_the_current_test(tmp_path: Path) -> None:
    tests = """
        import multiprocessing
        from concurrent.futures import ProcessPoolExecutor
        import pytest, shop

        POOLS = {}

        def check(sender):
            fork_server = multiprocessing.get_context("forkserver")
            receiver, pipe = fork_server.Pipe()
            fork_server.Process(target=report, args=[pipe]).start()
            assert receiver.recv() == shop.variables()
            if not POOLS:
                POOLS["fork"] = multiprocessing.get_context("fork").Pool(1)
                POOLS["spawn"] = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
            assert POOLS["fork"].apply(shop.variables) == shop.variables()
            assert POOLS["spawn"].submit(shop.variables).result() == shop.variables()
            for method, pool in POOLS.items():
                list(pool.map(shop.send, [f"{sender}-{method}"]))

        def report(pipe):
            pipe.send(shop.variables())

        def test_before():
            check("before")

        def test_first(trizone_cluster):
            check("first")
            trizone_cluster.split()

        def test_replaced(trizone_cluster):
            check("replaced")

        def test_after():
            check("after")
            POOLS["fork"].terminate()
    """
    write(tmp_path, is_autouse=False, test_it=tests)
    output, unredirected = run_python(tmp_path, *PYTEST, "-p", "trizone", **DEVELOPER)
    assert "4 passed" in output, output
    assert unredirected == ["before-fork", "before-spawn", "after-fork", "after-spawn"]
    assert served(tmp_path) == {"first-fork", "first-spawn", "replaced-fork", "replaced-spawn"}
    # Now the fork server and the pools start in a test with the cluster.
    output, unredirected = run_python(tmp_path, *PYTEST, "-p", "trizone", "-k", "replaced or after", **DEVELOPER)
    assert "2 passed" in output, output
    assert unredirected[0] == "after-fork"
