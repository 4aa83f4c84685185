"""`pytest --trizone-explore` with each client and each web framework, and with set-ups that it cannot work with."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sysconfig
from pathlib import Path

import pytest
from built_wheels import LATEST, OLDEST, build

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600), pytest.mark.rotating("plugins/pytest")]

PROJECT = Path(__file__).with_name("stacks_project")
EXPLORE = "pytest --trizone-explore --trizone-json found.json"
TYPE_CHECKING_APP = """
from shop_boto3 import like, table

def like_all():
    items = table.scan(ConsistentRead=True, Limit=5)["Items"]
    for item in items if type(items) is list else []:
        like(item["id"])
"""
TYPE_CHECKING_TESTS = """
import app, pytest

@pytest.fixture(autouse=True)
def post():
    app.table.put_item(Item={"id": "a", "amount": 1})

def test_fails_if_watched():
    app.like_all()
    assert app.table.get_item(Key={"id": "a"}, ConsistentRead=True)["Item"]["amount"] == 2

def test_passes_either_way():
    app.like_all()

def test_fails_either_way():
    assert app.like_all()
"""
UNREPEATABLE_APP = """
import aioboto3, fastapi
from shop_boto3 import like, table

app, likes = fastapi.FastAPI(), []

@app.post("/limited")
def limited():
    likes.append(1)
    return like("a") if len(likes) <= 10 else fastapi.Response(status_code=429)

@app.post("/mixed")
async def mixed():
    async with aioboto3.Session().client("dynamodb", region_name="us-east-1") as client:
        await client.list_tables()
    table.delete_item(Key={"id": "b"})
"""
UNREPEATABLE_TESTS = """
import app, fastapi.testclient, pytest

@pytest.mark.parametrize("path", ["/limited", "/mixed"])
def test_post(path):
    app.likes.clear()
    app.table.put_item(Item={"id": "a", "amount": 1})
    assert fastapi.testclient.TestClient(app.app).post(path).status_code == 200
"""


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(PROJECT, tmp_path / "project")


def run(project, command, stacks=""):
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "PYTEST_"))}
    path = f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}"
    environment |= {"AWS_EC2_METADATA_DISABLED": "true", "PATH": path, "STACKS": stacks}
    ended = subprocess.run(
        shlex.split(command), cwd=project, env=environment, capture_output=True, text=True, check=False
    )
    print(ended.stdout, ended.stderr)
    return ended


@pytest.fixture(scope="module")
def plugin(tmp_path_factory):
    return build(Path(__file__).parents[2] / "plugins" / "pytest", tmp_path_factory.mktemp("wheel"))


def marked_bugs(file):
    lines = enumerate(file.read_text().splitlines(), start=1)
    return [(f"{file.name}:{number}", match[1]) for number, line in lines if (match := re.search("# bug: (.+)", line))]


@pytest.mark.parametrize(
    ("stacks", "environment"),
    [
        pytest.param(
            "shop_boto3+flask shop_boto3_fixed+flask shop_pynamodb+direct shop_pynamodb_fixed+direct shop_visits+wsgi",
            LATEST,
            id="boto3 with Flask, and PynamoDB 6",
        ),
        pytest.param(
            "shop_pynamodb+django shop_pynamodb_fixed+django shop_visits+django_async",
            OLDEST,
            id="PynamoDB 5 with Django",
        ),
        pytest.param("shop_boto3+django shop_boto3_fixed+django", LATEST, id="the latest Django"),
        pytest.param(
            "shop_aiobotocore+fastapi shop_aiobotocore_fixed+fastapi shop_visits+httpx shop_boto3+uvicorn",
            LATEST,
            id="aiobotocore with FastAPI, and a server in a thread",
        ),
    ],
)
def test_each_stack_has_the_same_findings_and_none_in_fixed_or_guarded_code(project, plugin, stacks, environment):
    python = environment.create(plugin, project.parent / "venv")
    ended = run(project, f"{python} -m {EXPLORE}", stacks)
    report = json.loads((project / "found.json").read_text())
    findings = [result for result in report["results"] if result["verdict"] == "finding"]
    entries = dict(stack.split("+") for stack in stacks.split())
    bugs = [bug for module in entries for bug in marked_bugs(project / f"{module}.py")]
    assert sorted((finding["line"], finding["kind"]) for finding in findings) == sorted(bugs)
    assert list(report["left_out"]) == ["requests that the tests send by themselves"]
    coverage = report["coverage"]
    assert coverage["requests_with_line"] == coverage["requests"]
    assert coverage["repeated_functions"] == coverage["writing_functions"]
    for finding in findings:
        module, _, function = finding["name"].split()[2].partition(".py::")
        path = "page_with_token" if function == "count" else function
        assert finding["http_request"] == (None if entries[module] == "direct" else f"POST /{path}")
        assert any("(died)" in row for row in finding["requests"]) == (finding["kind"] == "crash")
    assert "(returned status 200)" in ended.stdout


def test_report_names_the_http_requests_that_cannot_be_repeated(project, plugin):
    python = LATEST.create(plugin, project.parent / "venv")
    (project / "app.py").write_text(UNREPEATABLE_APP)
    (project / "case_stacks.py").write_text(UNREPEATABLE_TESTS)
    printed = run(project, f"{python} -m {EXPLORE}").stdout
    assert "calls of POST /limited, which behaves differently when it is repeated" in printed
    assert "calls of POST /mixed, which cannot be paused while boto3 blocks its event loop" in printed


def test_test_that_behaves_differently_when_watched_is_explored_without_watching(project):
    (project / "app.py").write_text(TYPE_CHECKING_APP)
    (project / "case_stacks.py").write_text(TYPE_CHECKING_TESTS)
    ended = run(project, f"{EXPLORE} --junitxml=own.xml")
    assert "1 failed, 2 passed" in ended.stdout
    own = (project / "own.xml").read_text()
    assert (own.count("<testcase "), own.count("<failure ")) == (3, 1)
    report = json.loads((project / "found.json").read_text())
    unwatched = re.findall(r"the watching of case_stacks.py::(\w+)", " ".join(report["left_out"]))
    assert unwatched == ["test_fails_if_watched", "test_passes_either_way"]
    (finding,) = [result for result in report["results"] if result["verdict"] == "finding"]
    assert finding["name"] == "race PutItem shop_boto3.py::like"
    assert finding["description"] in run(project, finding["replay"]).stdout


@pytest.mark.parametrize(
    ("conftest", "cause"),
    [
        ("import botocore\nbotocore.__version__ = '1.33.1'", "botocore 1.33.1 is too old"),
        ("import _pytest.main\ndel _pytest.main.pytest_runtestloop", "has no attribute 'pytest_runtestloop'"),
        (
            "import pluggy\n"
            "execute = pluggy._callers._multicall\n"
            "pluggy.PluginManager._inner_hookexec = property(lambda _: execute, lambda *_: None)",
            "hooks no longer pass through _inner_hookexec",
        ),
    ],
    ids=["old botocore", "changed pytest", "changed pluggy"],
)
def test_unusable_set_up_gets_one_message_with_the_cause_and_the_remedy(project, conftest, cause):
    (project / "conftest.py").write_text(conftest)
    ended = run(project, EXPLORE, "shop_boto3+direct")
    problem, remedy = ended.stderr.strip().splitlines()
    assert (ended.returncode, cause in problem, remedy[:5]) == (pytest.ExitCode.USAGE_ERROR, True, "next:")
    assert "Traceback" not in ended.stdout
