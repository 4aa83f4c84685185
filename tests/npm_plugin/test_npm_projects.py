"""Projects that use the packed trizone-test pass, both with their own clusters and with a running one."""

import json
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from npm_project import Project, running_cluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("plugins/npm", "local/control", "tests/npm_plugin"),
]


@pytest.fixture(scope="module")
def control_url() -> Iterator[str]:
    with running_cluster() as variables:
        yield variables["TRIZONE_CONTROL_URL"]


def test_vitest_worker_reuses_one_cluster_across_test_files(project: Project) -> None:
    assert "7 passed" in project.run("vitest", "--maxWorkers=2", "common/", "failover.test", PARALLEL="1")
    assert (len(project.clusters()), len(set(project.clusters()))) == (3, 2)


def test_jest_keeps_its_cluster_between_files(project: Project) -> None:
    assert "5 passed" in project.run("jest", "--runInBand", "common/")
    assert (len(project.clusters()), len(set(project.clusters()))) == (2, 1)


@pytest.mark.parametrize("tool", ["vitest", "jest"])
def test_workers_use_a_shared_external_cluster_one_at_a_time(project: Project, control_url: str, tool: str) -> None:
    assert "5 passed" in project.run(tool, "--maxWorkers=2", "common/", TRIZONE_CONNECT=control_url)
    assert [event[0] for event in project.events() if event[0] in ("start", "end")] == ["start", "end"] * 2
    assert len(set(project.clusters())) == 1


@pytest.mark.parametrize("project", ["newest", "oldest"], indirect=True)
def test_vitest_resets_the_cluster_before_fixtures_and_hooks_run(project: Project, control_url: str) -> None:
    output = project.run("vitest", "more/fixtures", "--sequence.hooks=parallel", TRIZONE_CONNECT=control_url)
    assert "2 passed" in output


def test_jest_resets_the_cluster_before_custom_environment_setup_and_hooks(project: Project, control_url: str) -> None:
    assert "1 passed" in project.run("jest", "more/retry", TRIZONE_CONNECT=control_url)


@pytest.mark.parametrize(("project", "tool"), [("newest", "vitest"), ("oldest", "jest")], indirect=["project"])
def test_documented_typescript_examples_pass(project: Project, control_url: str, tool: str) -> None:
    reference = (Path(__file__).parents[2] / "docs" / "testing" / "javascript.md").read_text()
    examples = "".join(re.findall(r"```ts\n(.*?)```", reference, re.DOTALL))
    (project.path / "examples.test.ts").write_text(f'import {{ balance, pay }} from "./payments";\n{examples}')
    (project.path / "tables.mjs").write_text('export default (await import("./jest-dynalite-config.js")).default;')
    tsconfig = {"module": "commonjs", "isolatedModules": True}
    transform = json.dumps({"ts$": ["ts-jest", {"tsconfig": tsconfig}]})
    flags = ["--testRegex=test.ts$", f"--transform={transform}"] if tool == "jest" else []
    output = project.run(tool, "examples.test", *flags, options={"seed": "tables.mjs"}, TRIZONE_CONNECT=control_url)
    assert "2 passed" in output


@pytest.mark.parametrize(
    ("project", "suite", "config"),
    [
        ("newest", "dynamodb", {"preset": "trizone-test/jest-dynamodb", "testEnvironment": "node"}),
        ("newest", "dynalite", {"preset": "trizone-test/jest-dynalite"}),
        (
            "oldest",
            "dynalite",
            {
                "testEnvironment": "trizone-test/jest-dynalite/environment",
                "setupFilesAfterEnv": ["./presets/helpers.cjs"],
            },
        ),
    ],
    indirect=["project"],
)
def test_suites_written_for_jest_dynamodb_and_jest_dynalite_pass(
    project: Project, suite: str, config: dict[str, object]
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    # Under Yarn's Plug'n'Play, only jest itself can find this package.
    (project.path / "node_modules" / "jest-environment-node").unlink()
    common = {"testRegex": f"presets/{suite}.test", "testTimeout": 60_000, "transform": {}}
    project.run("jest", "--config", json.dumps(config | common), PORT=str(port))


def test_server_can_read_the_settings_of_the_presets_under_yarn(project: Project, package: Path) -> None:
    yarn = (project.path / "node_modules" / ".bin" / "yarn").resolve()
    directory = project.path.with_name("yarn")
    directory.mkdir()
    (directory / "package.json").write_text(json.dumps({"devDependencies": {"trizone-test": f"file:{package}"}}))
    settings = dict.fromkeys(("NETWORK", "TELEMETRY", "IMMUTABLE_INSTALLS"), "false")
    environment = project.environment | {f"YARN_ENABLE_{name}": value for name, value in settings.items()}
    environment["YARN_GLOBAL_FOLDER"] = str(project.temporary / "yarn")
    subprocess.run([yarn, "install"], cwd=directory, env=environment, check=True)
    code = 'require(require.resolve("trizone-test").replace("index.js", "lib/options.js")).presetOptions({}).config'
    config = subprocess.check_output([yarn, "node", "-p", code], cwd=directory, env=environment, text=True)
    assert Path(config.strip()).is_file()


def test_type_declarations_type_check_against_usage_examples(project: Project) -> None:
    project.run("tsc")
