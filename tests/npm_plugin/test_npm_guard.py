"""Requests outside test files, and those of clients with their own endpoint, in a project with a stand-in for AWS."""

import json
import re
from collections.abc import Iterator

import pytest
from npm_project import Project
from plugin_helpers import fake_aws

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("plugins/npm", "tests/npm_plugin")]

# The guard leaves loopback alone, so the stand-in needs a name. No name server is asked.
RESOLVER = """
    const dns = require("node:dns"), { lookup } = dns;
    dns.lookup = (host, ...rest) => lookup(host === "aws.test" ? "127.0.0.1" : host, ...rest);
"""
# Each request names a table after its sender, and logs whether the cluster has responded or the guard has refused it.
SENDERS = """
    const { execFileSync, execSync, spawn } = require("node:child_process");
    const { once } = require("node:events");
    const { Worker } = require("node:worker_threads");
    const { DynamoDB } = require("@aws-sdk/client-dynamodb");
    const log = (event) => require("node:fs").appendFileSync(`${__dirname}/events`, `${event}\\n`);
    const endpoint = process.env.FAKE_AWS;
    const credentials = { accessKeyId: "developer", secretAccessKey: "secret" };

    async function send(TableName) {
      try {
        await new DynamoDB({ endpoint, credentials, region: "us-east-1" }).describeTable({ TableName });
      } catch ({ name, message }) {
        log(`${TableName} ${/refused: DescribeTable at .*senders.cjs:12:/.test(message) ? "refused" : name}`);
      }
    }
    exports.send = send;
    exports.sendEveryWay = async (moment) => {
      await send(moment);
      const headers = { "X-Amz-Target": "DynamoDBStreams_20120810.ListStreams" };
      const fetched = await fetch(endpoint, { method: "POST", headers, body: "{}" }).catch((error) => error);
      log(`${moment}-fetch ${fetched.name ?? fetched.headers.has("x-amzn-requestid")}`);
      const code = (way) => `require(${JSON.stringify(__filename)}).send("${moment}-${way}")`;
      const env = { FAKE_AWS: endpoint, NODE_OPTIONS: `--require ${__dirname}/resolver.cjs` };
      execFileSync(process.execPath, ["-e", code("sync")], { env });
      await once(spawn(process.execPath, ["-e", code("child")]), "exit");
      await once(new Worker(code("thread"), { eval: true }), "exit");
      log(`${moment}-shell ${execSync("echo $AWS_ENDPOINT_URL_DYNAMODB")}`.trim());
    };
"""
SERVED = "ResourceNotFoundException"


@pytest.fixture
def unredirected(project: Project) -> Iterator[list[str]]:
    files = {
        "resolver.cjs": RESOLVER,
        "senders.cjs": SENDERS,
        "global.cjs": 'module.exports = () => require("./senders.cjs").sendEveryWay("global");',
        "early.cjs": 'module.exports = () => require("./senders.cjs").send("early");',
        "own.test.cjs": 'test("it", () => require("./senders.cjs").sendEveryWay("test"), 60_000);',
        "other.test.cjs": '/** @jest-environment node */\ntest("it", () => require("./senders.cjs").send("other"));',
    }
    for name, source in files.items():
        (project.path / name).write_text(source)
    with fake_aws() as (url, tables):
        project.environment["FAKE_AWS"] = url.replace("127.0.0.1", "aws.test")
        project.environment["NODE_OPTIONS"] = f"--require {project.path}/resolver.cjs"
        yield tables


def check_global_setup_and_test(project: Project) -> dict[str, str]:
    outcomes = {sender: "".join(outcome) for sender, *outcome in project.events()}
    ways = ("", "-sync", "-child", "-thread")
    assert {outcomes.pop(f"global{way}") for way in ways} == {"refused"}
    assert {outcomes.pop(f"test{way}") for way in ways} == {SERVED}
    assert (outcomes.pop("global-fetch"), outcomes.pop("test-fetch")) == ("TrizoneError", "true")
    assert outcomes.pop("global-shell") == "http://127.0.0.1:1"
    assert re.fullmatch(r"http://127.0.0.1:\d{4,}", outcomes.pop("test-shell"))
    return outcomes


def test_jest_preset_guards_global_setup_setup_files_and_other_environments(
    project: Project, unredirected: list[str]
) -> None:
    config = {"preset": "trizone-test", "globalSetup": "./global.cjs", "setupFiles": ["./early.cjs"], "transform": {}}
    project.run("jest", "--maxWorkers=2", "--config", json.dumps(config | {"testRegex": "(own|other).test.cjs"}))
    assert unredirected == []
    assert check_global_setup_and_test(project) == {"early": "refused", "other": "refused"}


def test_vitest_plugin_guards_its_configuration_and_global_setup(project: Project, unredirected: list[str]) -> None:
    (project.path / "vitest.config.mts").write_text("""
        import { createRequire } from "node:module";
        import { trizone } from "trizone-test/vitest";
        await createRequire(import.meta.url)("./senders.cjs").send("config");
        export default { plugins: [trizone()], test: { globals: true, globalSetup: "global.cjs" } };
    """)
    project.run("vitest", "--pool=threads", "own.test")
    assert unredirected == []
    assert check_global_setup_and_test(project) == {"config": "refused"}


def test_jest_environment_asks_for_the_preset_if_there_is_a_global_script(project: Project) -> None:
    (project.path / "global.cjs").write_text("module.exports = () => {};")
    output = project.run("jest", "--globalTeardown=./global.cjs", "common/first", status=1)
    assert 'set preset to "trizone-test"' in output


@pytest.mark.parametrize("preset", ["jest-dynamodb", "jest-dynalite"])
def test_presets_refuse_requests_to_aws_unless_no_trizone_is_set(
    project: Project, unredirected: list[str], preset: str
) -> None:
    code = f'require("trizone-test/{preset}/jest-preset"); require("./senders.cjs").send(process.env.SENDER)'
    project.evaluate(code, SENDER="guarded")
    project.evaluate(code, SENDER="exempt", NO_TRIZONE="1")
    assert (project.events(), unredirected) == ([["guarded", "refused"]], ["exempt"])
