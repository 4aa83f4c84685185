"""The trizone-test package with non-default options and pools, invalid input, and interrupted runs."""

import json
import os
import re
import shutil
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from npm_project import WAIT_S, Project, running_cluster
from pytest_trizone.uploads import uploads_of

from local.seed.files import find_files
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("plugins/npm", "local/control", "tests/npm_plugin"),
]

TOOLS = pytest.mark.parametrize("tool", ["vitest", "jest"])


@pytest.fixture(scope="module")
def secure() -> Iterator[dict[str, str]]:
    with running_cluster("--secure", "--seed", str(Path(__file__).parent / "project" / "seed")) as variables:
        yield variables


def connect_variables(variables: dict[str, str]) -> dict[str, str]:
    return {"TRIZONE_CONNECT": variables["TRIZONE_CONTROL_URL"], "AWS_CA_BUNDLE": variables["AWS_CA_BUNDLE"]}


def errors_of(project: Project, cases: list[dict[str, object]], **variables: str) -> list[str]:
    """The complete error that jest's environment raises for each set of options, or "accepted" if there is none."""
    code = f"""
        const Environment = require("trizone-test/jest");
        (async () => {{
          for (const testEnvironmentOptions of {json.dumps(cases)}) {{
            try {{
              const projectConfig = {{ rootDir: ".", testEnvironmentOptions, globals: {{}}, fakeTimers: {{}} }};
              const environment = new Environment({{ projectConfig }}, {{}});
              await environment.setup().finally(() => environment.teardown());
              console.log('"accepted"');
            }} catch (error) {{
              console.log(JSON.stringify(require("node:util").inspect(error)));
            }}
          }}
        }})();
    """
    return [json.loads(line) for line in project.evaluate(code, **variables).splitlines()]


@TOOLS
def test_javascript_tests_get_a_fresh_cluster_after_a_partition_split(project: Project, tool: str) -> None:
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        variables = {"HTTP_PROXY": f"http://127.0.0.1:{proxy.getsockname()[1]}", "AWS_PROFILE": "production"}
        assert "5 passed" in project.run(tool, "more/methods", no_proxy="inner.test", **variables)


@TOOLS
def test_tables_persist_between_tests_when_the_reset_option_is_per_file(
    project: Project, secure: dict[str, str], tool: str
) -> None:
    assert "4 passed" in project.run(tool, "more/file", options={"reset": "file"}, **connect_variables(secure))


@TOOLS
def test_failed_test_prints_its_last_requests(project: Project, secure: dict[str, str], tool: str) -> None:
    preload = f'--require="{Path(__file__).parents[2] / "local" / "explore" / "node" / "callers.js"}"'
    output = project.run(tool, "more/requests", status=1, NODE_OPTIONS=preload, **connect_variables(secure))
    assert re.search(r"1 failed\W+1 passed", output)
    [_, report] = output.split("Last DynamoDB requests\n")
    lines = [line.strip() for line in report.strip().splitlines()[:12]]
    assert [line.split()[0] for line in lines] == ["Scan"] * 8 + ["DeleteItem", "stored:"] * 2
    assert lines[9] == "stored: no item"
    assert lines[10].startswith("DeleteItem orders")
    assert "more/requests.test.cjs:30 in" in lines[10]
    assert re.fullmatch(r'stored: .*"note":\{"S":"\\u\{9b}a{900,1000}\.\.\.', lines[11])


@TOOLS
def test_concurrent_tests_are_refused_if_the_cluster_is_reset_for_each_test(
    project: Project, secure: dict[str, str], tool: str
) -> None:
    output = project.run(tool, "more/file", "-t", "concurrent", status=1, **connect_variables(secure))
    assert "concurrent tests would delete each other's tables" in output


def test_vitest_threads_can_use_a_secure_multi_region_cluster(project: Project) -> None:
    options = {"secure": True, "regions": ["us-east-1", "us-west-2"], "region": "us-west-2"}
    assert "1 passed" in project.run("vitest", "--pool=threads", "more/regions", options=options)


def test_vitest_with_no_isolate_still_resets_the_cluster_in_every_file(
    project: Project, secure: dict[str, str]
) -> None:
    assert "5 passed" in project.run("vitest", "--no-isolate", "--maxWorkers=1", "common", **connect_variables(secure))


def test_each_jest_worker_gets_a_separate_cluster(project: Project) -> None:
    assert "5 passed" in project.run("jest", "--maxWorkers=2", "common", PARALLEL="1")
    assert len(set(project.clusters())) == 2


@TOOLS
@pytest.mark.parametrize("ending", ["ctrl-c", "kill"])
def test_interrupted_test_run_leaves_no_processes_or_files(project: Project, tool: str, ending: str) -> None:
    with project.start(tool, "more/waiting") as run:
        [data] = wait_until(project.clusters, timeout_s=WAIT_S, what="the test to start")
        assert project.temporary in Path(data).parents
        if ending == "ctrl-c":
            os.killpg(run.pid, signal.SIGINT)
        else:
            run.kill()
        project.wait_until_clean()


def test_invalid_option_error_names_the_option(project: Project) -> None:
    cases: dict[str, dict[str, object]] = {
        "unknown option seeds": {"seeds": []},
        "option seed must be": {"seed": [1]},
        "option seedParameters must be": {"seedParameters": {"Size": 1}},
        "option regions must be": {"regions": ["us-east-1"]},
        "option region must be one of": {"region": "a", "regions": ["b", "c"]},
        "option partitions must be": {"partitions": "2"},
        "option accountId must be": {"accountId": 111122223333},
        "option reset must be": {"reset": "suite"},
        "option config cannot": {"config": "cluster.yaml", "connect": "http://127.0.0.1:0"},
        "need connect": {"connectEndpoints": "http://127.0.0.1:0"},
        "missing.yaml not found": {"config": "missing.yaml"},
    }
    for expected, error in zip(cases, errors_of(project, list(cases.values())), strict=True):
        assert expected in error
    assert "unknown option seeds" in project.run("vitest", options={"seeds": []}, status=1)


@TOOLS
def test_missing_server_error_explains_how_to_install_one(project: Project, tmp_path: Path, tool: str) -> None:
    (tmp_path / "node").symlink_to(shutil.which("node") or "node")
    output = project.run(tool, "common/first", status=1, PATH=str(tmp_path))
    assert all(text in output for text in ("trizone is not on the PATH", "pipx install", "TRIZONE_CONNECT="))


def test_connection_error_is_explained_without_leaking_the_secret(project: Project, secure: dict[str, str]) -> None:
    url, router = secure["TRIZONE_CONTROL_URL"], secure["AWS_ENDPOINT_URL"]
    control = url.rpartition("@")[2]
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        cases: dict[str, dict[str, object]] = {
            "is not Trizone's control API": {"connect": router.replace("//", "//key:SECRET1@")},
            "ECONNREFUSED": {"connect": f"http://key:SECRET1@127.0.0.1:{closed.getsockname()[1]}"},
            "must be http://HOST:PORT": {"connect": f"key:SECRET1@{control}"},
            "root user's credentials": {"connect": f"https://key:SECRET1@{control}"},
            "account_id = 111122223333": {"connect": url, "accountId": "111122223333"},
            "partitions = 2": {"connect": url, "partitions": 2},
            "is not a router of the cluster": {"connect": url, "connectEndpoints": f"https://{control}"},
            "for each router, which is 1, not 2": {"connect": url, "connectEndpoints": f"{router}, {router}"},
            "missing.json: cannot read the seed": {"connect": url, "seed": "missing.json"},
            "accepted": {"connect": url, "connectEndpoints": [router], "secure": True},
        }
        errors = errors_of(project, list(cases.values()), NODE_EXTRA_CA_CERTS=secure["AWS_CA_BUNDLE"])
    for expected, error in zip(cases, errors, strict=True):
        assert expected in error
        assert "SECRET1" not in error
        assert secure["AWS_SECRET_ACCESS_KEY"] not in error
    assert "AWS_CA_BUNDLE must name" in errors_of(project, [{"connect": url}])[0]


def test_invalid_seed_script_error_points_to_the_offending_value(project: Project, secure: dict[str, str]) -> None:
    cases = {
        "cannot store orders.data[0].at (Date)": "[{ at: new Date() }]",
        "cannot store orders.data[0].sizes[1] (Number)": "[{ sizes: [1, NaN] }]",
        "orders.data[0].tags must be a non-empty set": "[{ tags: new Set([1, 'a']) }]",
        "orders.data must be a list of objects": "{ id: 'a' }",
        "missing is not defined": "missing",
    }
    for index, data in enumerate(cases.values()):
        (project.path / f"{index}.js").write_text(f"exports.tables = [{{ TableName: 'orders', data: {data} }}]")
    errors = errors_of(project, [{"seed": f"{index}.js"} for index in range(len(cases))], **connect_variables(secure))
    for expected, error in zip(cases, errors, strict=True):
        assert expected in error


def test_external_cluster_uses_default_seed_data_if_the_project_has_none(
    project: Project, secure: dict[str, str]
) -> None:
    shutil.rmtree(project.path / "seed")
    configuration = {"testEnvironment": "trizone-test/jest", "testRegex": "first.test.cjs$", "testTimeout": 60_000}
    arguments = ("--config", json.dumps(configuration), "-t", "only the seed")
    assert "1 passed" in project.run("jest", *arguments, **connect_variables(secure))


def test_seed_template_is_refused_until_its_parameters_are_supplied(project: Project, secure: dict[str, str]) -> None:
    (project.path / "serverless.yml").write_text(
        "service: a\nuseDotenv: true\nresources:\n Resources:\n  T:\n   Type: AWS::Serverless::SimpleTable\n"
        "   Properties:\n    TableName: ${env:SEED_TEST_NAME, 'fallback'}"
    )
    options: dict[str, object] = {"seed": "serverless.yml"}
    given = options | {"seedParameters": {"SEED_TEST_NAME": "given"}}
    refused, accepted = errors_of(project, [options, given], SEED_TEST_NAME="set", **connect_variables(secure))
    assert "add SEED_TEST_NAME to the option seedParameters" in refused
    assert accepted == "accepted"
    code = """console.warn = console.log;
        for (const _ of [1, 2]) require("./node_modules/trizone-test/lib/seed.js").checkReport({warnings: ["a"]}, [])"""
    assert project.evaluate(code).strip() == "trizone: a"


def test_npm_and_pytest_plugins_upload_the_same_seed_files(project: Project) -> None:
    files = {
        "api/serverless.yml": "service: a\ncustom: ${file(../config/${opt:stage, 'dev'}.yml)}\nkey: ${file(key.pem)}",
        "config/dev.yml": "${file(tables.yml)}",
        "api/tables.yml": "${file(serverless.yml)}\nsources: ['./a.json']\nrawsources:\n  - b-${sls:stage}.json",
        "live/main.tf": 'source = "../module"',
        "module/main.tf": 'file("${path.module}/keys.json")',
    }
    empty = ["live/a.auto.tfvars", "live/main.tofu", "module/keys.json", "api/a.json", "api/b-é.json"]
    files |= dict.fromkeys(empty, "")
    for name, content in (files | dict.fromkeys(["api/key.pem", "live/prod.tfvars"], "")).items():
        (project.path / name).parent.mkdir(exist_ok=True)
        (project.path / name).write_text(content)
    code = """require("./node_modules/trizone-test/lib/seed.js").readSeed(["api/serverless.yml", "live"])
        .then((seed) => console.log(JSON.stringify(seed)))"""
    seed = json.loads(project.evaluate(code))
    assert {name for upload in seed for name in upload["files"]} == set(files)
    assert seed == uploads_of([project.path / "api/serverless.yml", project.path / "live"])


def test_seed_directory_upload_selects_the_same_files_as_the_server_loader(project: Project) -> None:
    names = ["a.JSON", "b/c.csv.gz", ".d.json", ".e/f.json", "g.txt", "h/cdk.out", "h/i.template.json", "h/tree.json"]
    for name in [*names, "h/asset.1/package.json", "h/assembly-j/k.template.json"]:
        (project.path / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (project.path / "data" / name).touch()
    code = """require("./node_modules/trizone-test/lib/seed.js").readSeed(["data"])
        .then(([files]) => console.log(Object.keys(files).join("\\n")))"""
    read = {str(file.path.relative_to(project.path)) for file in find_files([project.path / "data"])}
    assert set(project.evaluate(code).split()) == read | {"data/h/cdk.out"}


def test_seed_data_can_combine_a_js_config_file_and_a_serverless_template(project: Project) -> None:
    (project.path / "serverless.yml").write_text("service: shop\nresources: ${file(tables.yml)}")
    (project.path / "tables.yml").write_text("Resources: {Notes: {Type: 'AWS::Serverless::SimpleTable'}}")
    assert errors_of(project, [{"seed": ["serverless.yml", "jest-dynalite-config.js"]}]) == ["accepted"]
