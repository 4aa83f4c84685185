"""`trizone explore` reruns vitest and jest tests individually, and any other command in full."""

import json
import re
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating(
        "plugins/npm", "local/explore", "cli/explore.py", "examples/explore/javascript", separate=True
    ),
]

ROOT = Path(__file__).parents[2]
TS_JEST = json.dumps({"ts$": ["ts-jest", {"tsconfig": {"module": "commonjs", "isolatedModules": True}}]})
COMMANDS = {
    "vitest": ["node", "node_modules/vitest/vitest.mjs", "run"],
    "jest": ["node", "node_modules/jest/bin/jest.js", "--testRegex=test.ts$", f"--transform={TS_JEST}"],
    "jest-commonjs": ["node", "node_modules/jest/bin/jest.js"],
    "jest-esm": ["env", "ESM=1", "node", "--experimental-vm-modules", "node_modules/jest/bin/jest.js"],
}


def run(project, command, **variables):
    environment = project.environment | variables
    ended = subprocess.run(command, cwd=project.path, env=environment, capture_output=True, text=True, check=False)
    print(ended.stdout, ended.stderr)
    project.wait_until_clean()
    return ended


def explore(project, *arguments, **variables):
    ended = run(project, ["trizone", "explore", "--json=found.json", *arguments], **variables)
    return ended, json.loads((project.path / "found.json").read_text())


def bugs_in(directory):
    """The line number and kinds of the bug that a `bug:` comment marks, by module."""
    return {
        file.stem: (number, match[1].split(", "))
        for file in directory.glob("*.*")
        for number, line in enumerate(file.read_text().splitlines(), start=1)
        if (match := re.search(r"(?:#|//) bug: (.+)", line))
    }


def test_explore_finds_the_same_bugs_in_the_typescript_and_python_examples(project, npm_packages):
    example = ROOT / "examples" / "explore"
    modules = project.path / "node_modules"
    (modules / "@aws-sdk").unlink()
    (modules / "@aws-sdk").symlink_to(npm_packages(ROOT / "tests/clients/javascript") / "node_modules/@aws-sdk")
    shutil.copy(example / "template.yaml", project.path.parent)
    ignored = shutil.ignore_patterns("node_modules")
    project.path = shutil.copytree(example / "javascript", project.path.with_name("example"), ignore=ignored)
    modules.rename(project.path / "node_modules")
    ended, report = explore(project, "--", *COMMANDS["vitest"])
    assert ended.returncode == 1
    assert [result["verdict"] for result in report["results"]] == ["finding"] * 17 + ["advice"] * 4
    bugs = bugs_in(project.path / "src")
    assert {(result["line"], result["kind"]) for result in report["results"]} == {
        (f"src/{name}.ts:{bugs[name][0]}", kind)
        for name, (_, kinds) in bugs_in(example / "src").items()
        for kind in kinds
    }
    ended, report = explore(project, "--", *COMMANDS["vitest"], "--mode=fixed")
    assert ended.returncode == 0
    assert [(result["verdict"], result["name"]) for result in report["results"]] == [
        ("advice", "scan-for-one-item Scan fixed/members.ts::withPhone"),
        ("advice", "scan-for-one-item Scan fixed/vehicles.ts::ownerOf"),
    ]


@pytest.mark.parametrize(("project", "tool"), [("newest", "vitest"), ("oldest", "jest")], indirect=["project"])
def test_explore_finds_bugs_in_jest_and_vitest_suites_and_lists_the_tests_it_skipped(project, tool):
    shutil.copytree(Path(__file__).with_name("explored"), project.path / "explored")
    (project.path / "trizone-accepted.txt").write_text("short-page Scan explored/shop.ts::countAll\n")
    # A script's own NODE_OPTIONS replace those of `trizone explore`.
    command = ["env", "NODE_OPTIONS=", *COMMANDS[tool], "explored", "-u"]
    variables = {"OPTIONS": json.dumps({"reset": "file"})}
    ended, report = explore(project, "--", *command, **variables)
    results = [result for result in report["results"] if result["verdict"] != "advice"]
    found = {result["name"].replace("explored/shop.ts", ""): result for result in results}
    summary = {name: (row["verdict"], row["line"], row["test"].rpartition(" > ")[2]) for name, row in found.items()}
    assert summary == {
        "lost-response UpdateItem ::countVisit": ("finding", "explored/shop.ts:10", "counts a visit"),
        "lost-response PutItem ::register": ("finding", "explored/shop.ts:20", "registers a name"),
        "race PutItem ::deposit": ("finding", "explored/shop.ts:28", "takes a deposit"),
        "crash PutItem ::ship": ("finding", "explored/shop.ts:54", "ships once"),
        "short-page Scan ::countAll": ("accepted", "explored/shop.ts:40", "counts the orders"),
    }
    # ts-jest compiles `async` for an older target, with helpers in each file.
    assert [row["callers"] for row in results] == [[]] * len(results)
    assert found["lost-response PutItem ::register"]["symptom"] == "ended its process"
    assert report["left_out"] == {
        "tests that inject faults by themselves": 1,
        "tests that fail without a fault": 1,
        "tests that are concurrent or expected to fail": 1,
        "requests outside the tests": 1,
        "repeats of functions, because their tests do not allow it": 1,
        "calls of register(), because its test then ended its process": 1,
    }
    assert (ended.returncode, "exploring the tests that have passed" in ended.stderr) == (1, True)
    snapshots = (project.path / "explored/__snapshots__/shop.test.ts.snap").read_text()
    assert re.findall(r"exports.* = (.*);", snapshots) == ["`2`"]
    inline = (project.path / "explored/inline.test.ts").read_text()
    assert re.findall(r"InlineSnapshot\((.*)\);", inline) == ["`1`", "`2`"]
    race = found["race PutItem ::deposit"]
    replayed = run(project, shlex.split(race["replay"]), **variables)
    assert (replayed.returncode, [row for row in race["requests"] if row not in replayed.stderr]) == (1, [])
    assert "WARN" not in replayed.stdout + replayed.stderr


@pytest.mark.parametrize("project", ["stacks"], indirect=True)
@pytest.mark.parametrize(
    ("store", "entry", "runner"),
    [
        ("v3", "fields", "jest-commonjs"),
        ("document", "express", "vitest"),
        ("v2", "nest", "jest-esm"),
        ("electrodb", "fastify", "vitest"),
        ("dynamoose", "direct", "jest-commonjs"),
    ],
)
def test_every_stack_gives_the_same_findings_and_none_for_the_fixed_code(project, store, entry, runner):
    variables = {"STORE": store, "ENTRY": entry}
    ended, report = explore(project, "--", *COMMANDS[runner], "shop.test", SHOP="buggy", **variables)
    found = {(one["kind"], one["callers"][0], one["http_request"]) for one in report["results"]}
    is_http = entry in ("express", "nest", "fastify")
    assert found == {
        (kind, f"buggy.mjs:{line}", http_request if is_http else None)
        for kind, line, http_request in [
            ("race", "6 in like", "POST /like/a"),
            ("lost-response", "11 in pay", "POST /pay/a"),
            ("short-page", "16 in list", "GET /list"),
            ("crash", "23 in ship", "POST /ship/a"),
        ]
    }
    assert {(one["verdict"], one["line"].partition(":")[0]) for one in report["results"]} == {
        ("finding", f"stores/{store}.cjs")
    }
    assert (ended.returncode, report["left_out"]) == (1, {})
    ended, fixed = explore(project, "--", *COMMANDS[runner], "shop.test", SHOP="fixed", **variables)
    assert (ended.returncode, fixed["coverage"]) == (0, report["coverage"])


@pytest.mark.parametrize("project", ["stacks"], indirect=True)
@pytest.mark.parametrize("runner", ["jest-commonjs", "vitest"])
def test_verdicts_follow_what_the_code_does_with_responses_errors_and_mocks(project, runner):
    ended, report = explore(project, "--", *COMMANDS[runner], "habits.test")
    results = [other for one in report["results"] for other in (one, *one["also"])]
    found = {(one["verdict"], one["problem"], one["test"].rpartition("::")[2]): one for one in results}
    assert {key for key in found if key[0] != "not-handled"} == {
        ("advice", "not-awaited", "old data > a write is not awaited"),
        ("advice", "not-awaited", "old data > a write ends in time, but is not awaited"),
        ("test-assumption", "failed", "old data > a page token is passed on"),
        ("test-assumption", "failed", "old data > a page token is in a compressed body"),
        ("finding", "overwritten", "old data > a put undoes the change that an earlier call has made"),
        ("finding", "swallowed", "old data > an error is swallowed"),
        ("advice", "swallowed", "old data > an error is handed to a mock"),
        ("finding", "applied-twice", "old data > a response is serialized"),
        ("finding", "overwritten", "old data > a request has a long body in chunks"),
        ("finding", "half-done", "old data > middleware guards a request"),
        ("advice", "failed-own-condition", "old data > middleware guards a request"),
        ("finding", "not-resent", "unprocessed items are logged"),
    }
    assert [count for what, count in report["left_out"].items() if "were not watched" in what] == [1]
    assert len({one["line"] for one in results if one["problem"] == "not-awaited"}) == 4
    assert "call:    PUT /like\n" in ended.stdout
    for problem, test in [("applied-twice", "a response is serialized"), ("half-done", "middleware guards a request")]:
        finding = found["finding", problem, f"old data > {test}"]
        replayed = run(project, shlex.split(finding["replay"]))
        assert (replayed.returncode, finding["description"] in replayed.stderr) == (1, True)


def test_explore_names_a_test_environment_that_replaces_that_of_the_preset(project):
    config = {"preset": "trizone-test/jest-dynamodb", "testEnvironment": "node", "testRegex": "presets/dynamodb"}
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [*COMMANDS["jest-commonjs"], f"--config={json.dumps(config)}"]
    ended = run(project, ["trizone", "explore", "--", *command], PORT=str(port))
    assert ended.returncode == 1
    assert ["remove testEnvironment" in line for line in ended.stderr.splitlines()[1:]] == [False, True]


def test_explore_names_a_runner_whose_private_members_have_changed(project):
    (project.path / "changed.cjs").write_text(
        """module.exports = class extends require("trizone-test/jest") {
          handleTestEvent(event, { rootDescribeBlock, ...state }) {
            return super.handleTestEvent(event, state);
          }
        };"""
    )
    ended = run(project, ["trizone", "explore", "--", *COMMANDS["jest-commonjs"], "--env=./changed.cjs", "first"])
    _, cause, remedy = ended.stderr.splitlines()
    assert (ended.returncode, "jest has changed a private member" in cause, "as tested" in remedy) == (1, True, True)


def test_explore_names_the_vitest_option_that_hides_calls(project):
    command = [*COMMANDS["vitest"], "--experimental.viteModuleRunner=false", "first", "-t", "only the seed"]
    ended = run(project, ["trizone", "explore", "--fault=repeat", "--", *command])
    assert "remove the option experimental.viteModuleRunner" in ended.stdout


def test_marks_in_test_code_change_neither_its_result_nor_its_lines(project):
    (project.path / "odd.cjs").write_text(
        """const seen = []
        const note = (value) => (seen.push(value), value)
        const box = { n: 1, get add() { note("get"); return function (m) { return this.n + m } }, none: null }
        class Base { who() { return "base" } }
        class Derived extends Base { #own() { return "own" } who() { return super.who() + this.#own() } }
        note(box.add(note(2)))
        note((box.add)(3))
        note((note("left"), box).add(4))
        note((0, function () { return this === box })())
        note(box["add"](5) + box.none?.a.b() + box.add?.(6) + box.missing?.())
        note(new Derived().who() + (() => () => "curried")()() + String.raw`a${1}`.trim() + eval("box.n"))
        note([1, 2].map((n) => n * 2).join`-`.length + 5..toFixed(1))
        const vitest = { doMock() {} }; vitest.doMock()
        try { box.missing() } catch (error) { note(error.name + error.stack.match(/odd.cjs:(\\d+)/)[1]) }
        JSON.stringify(seen)"""
    )
    plain, marked, calls = project.evaluate(
        f"""const vm = require("vm"), code = require("fs").readFileSync("odd.cjs", "utf8");
        const {{ HOOK, instrument }} = require("{ROOT}/local/explore/node/instrumenting.js");
        const names = new Set(), onCall = ({{ name }}, start) => (names.add(name), start());
        const hook = require("{ROOT}/local/explore/node/calls.js").hookFor(() => true, onCall);
        for (const one of [code, instrument(code)]) {{
          console.log(vm.runInNewContext(one, {{ [Symbol.for(HOOK)]: hook }}, "odd.cjs"));
        }}
        console.log([...names].join());"""
    ).splitlines()
    assert (marked, len(json.loads(plain))) == (plain, 15)
    # The others are built in, are the runner's, or are test code because they have marks themselves.
    assert calls == "add,who"


def test_explore_command_reruns_a_nodejs_script_with_faults_and_reports_its_error(project):
    (project.path / "pay.cjs").write_text(
        """const { DynamoDB } = require("@aws-sdk/client-dynamodb");
        require("node:assert").equal(process.env.AWS_ENDPOINT_URL, "http://127.0.0.1:9");
        const order = { TableName: "orders", Key: { id: { S: "a" } },
                        UpdateExpression: "ADD n :n", ReturnValues: "ALL_NEW" };
        new DynamoDB().updateItem({ ...order, ExpressionAttributeValues: { ":n": { N: "5" } } })
          .then(({ Attributes }) => require("node:assert").equal(Attributes.n.N, "5"));
        """
    )
    ended, report = explore(
        project, "--seed=seed", "--other-services=http://127.0.0.1:9", "--allow-hosts=*", "--", "node", "pay.cjs"
    )
    (finding,) = report["results"]
    assert (ended.returncode, report["tests"], report["reruns"], finding["line"]) == (1, None, 1, "pay.cjs:5")
    assert finding["symptom"] == "the command exited with status 1: AssertionError [ERR_ASSERTION]: '10' == '5'"
    assert "run 1: lost-response" in ended.stderr
    replayed = run(project, shlex.split(finding["replay"]))
    assert (replayed.returncode, finding["description"] in replayed.stderr) == (1, True)
