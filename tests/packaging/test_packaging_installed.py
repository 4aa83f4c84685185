"""The installed wheel has one top-level package and every file, and works in a project whose module names clash."""

import json
import os
import shutil
import signal
import socket
import subprocess
import urllib.request
import zipfile
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest
from built_wheels import build, install

from runtime import compiled
from testbed.harness.clients import client_of, make_table
from testbed.harness.cluster import processes_below

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating("local/compiling", "runtime/compiled.py", "trizone_server"),
]

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples" / "gift_cards"
NAME = "trizone_server"
# Modules of a user's project that have the same names as ours, and a script that prints whose modules it gets.
CLASHING = ("cli/__init__.py", "node.py", "router.py", "runtime/__init__.py", "load/__main__.py", "wire.py", "local.py")
IMPORTS = "import cli, node, router, wire; print(node.OWNER, router.OWNER, cli.OWNER, wire.OWNER)"


def run(command: list[str | Path], directory: Path) -> subprocess.CompletedProcess[str]:
    """Run a command in `directory`, which is also on the PYTHONPATH."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment |= {"PYTHONPATH": ".", "TMPDIR": str(directory), "AWS_EC2_METADATA_DISABLED": "true"}
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False, timeout=120
    )


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(ROOT, tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install(wheel, tmp_path_factory.mktemp("environment"))


@pytest.fixture(scope="module")
def installed_from_git(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Installed from a new repository with this tree's files, so that uncommitted changes are tested too."""
    repository = tmp_path_factory.mktemp("repository")
    git = ["git", f"--git-dir={repository}", f"--work-tree={ROOT}", "-c", "user.name=a", "-c", "user.email=a@b.invalid"]
    environment = {"PATH": os.environ["PATH"]}
    for arguments in (["init", "--quiet"], ["add", "--all"], ["commit", "--quiet", "--message=Snapshot"]):
        subprocess.run([*git, *arguments], cwd=ROOT, env=environment, check=True)
    built = build(f"git+{repository.as_uri()}", tmp_path_factory.mktemp("wheel"))
    return install(built, tmp_path_factory.mktemp("environment"))


def test_wheel_ships_all_files_under_a_single_top_level_package(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = {name for name in archive.namelist() if ".dist-info/" not in name}
    assert {name.split("/")[0] for name in names} == {NAME}
    unshipped = {"benchmarks", "scripts", "simulation"}
    directories = {path.parent.name for path in ROOT.glob("*/__init__.py")} - unshipped | {"typings"}
    assert len(directories) > 10
    ours = {
        str(path.relative_to(ROOT / NAME if directory == NAME else ROOT))
        for directory in directories
        for path in (ROOT / directory).rglob("*")
        if path.is_file() and "__pycache__" not in path.parts and path.suffix != ".whl"
    }
    plugin = ROOT / "plugins" / "pytest"
    files = (path for path in plugin.glob("pytest_trizone/**/*") if path.is_file())
    ours |= {str(path.relative_to(plugin)) for path in files if "__pycache__" not in path.parts}
    is_compiled = bool(compiled.current_modules(ROOT))
    assert wheel.name.endswith("-py3-none-any.whl") is not is_compiled
    if is_compiled:
        ours |= {str(path.relative_to(ROOT)) for path in compiled.folder_of(ROOT).rglob("*") if path.is_file()}
    assert names == {f"{NAME}/{name}" for name in ours | {"cluster.yaml", "requirements.lock"}}


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Path]:
    """A user's project. No process of Trizone may be left running in it."""
    for name in CLASHING:
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("OWNER = 'theirs'\nif __name__ == '__main__':\n    raise SystemExit('theirs was run')\n")
    yield tmp_path
    left = processes_below(tmp_path)
    for process in left:
        process.kill()
    psutil.wait_procs(left)
    assert left == []


def test_server_runs_in_a_project_whose_module_names_clash_with_ours(installed: Path, project: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    command = [installed / "trizone", "up", "--http-port", str(port)]
    environment = os.environ | {"PYTHONPATH": "."}
    with subprocess.Popen(
        command, cwd=project, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as up:
        assert up.stdout is not None
        output = ""
        while "Ctrl-C stops the cluster" not in output:
            line = up.stdout.readline()
            assert line, output
            output += line
        assert "cluster.yaml not found; using built-in settings" in output
        status = run([installed / "trizone", "status"], project)
        assert f"{compiled.form_of_children()}: n1, n2, n3, r1" in status.stdout
        client = client_of(f"http://127.0.0.1:{port}")
        make_table(client, "Music")
        client.put_item(TableName="Music", Item={"pk": {"S": "a"}, "n": {"N": "1"}})
        found = client.get_item(TableName="Music", Key={"pk": {"S": "a"}}, ConsistentRead=True)
        assert found["Item"]["n"] == {"N": "1"}
        (console,) = (word for word in output.split() if word.startswith("http://") and word.endswith("/"))
        for page in ("", "main.js", "style.css"):
            with urllib.request.urlopen(console + page, timeout=30) as response:
                assert response.status == 200
        load = ["load", "run", "mixed", "--seconds", "1", "--warmup", "0", "--records", "50", "--report", "report"]
        loaded = run([installed / "trizone", *load], project)
        assert loaded.returncode == 0, loaded.stderr
        up.send_signal(signal.SIGINT)
        rest, _ = up.communicate(timeout=60)
    assert up.returncode == 0, output + rest
    assert run([installed / "python", "-c", IMPORTS], project).stdout.split() == ["theirs"] * 4


def test_commands_find_their_data_files_when_run_in_an_empty_directory(installed: Path, tmp_path: Path) -> None:
    trizone = installed / "trizone"
    for command, shown in ((["chaos", "list"], "kill-leader"), (["load", "list"], "ycsb-a"), (["version"], "trizone")):
        result = run([trizone, *command], tmp_path)
        assert (result.returncode, result.stderr) == (0, "")
        assert shown in result.stdout
    findings = json.loads(run([trizone, "doctor", "--json"], tmp_path).stdout)["findings"]
    assert {finding["about"]: finding["level"] for finding in findings}["packages"] == "ok"
    assert list(tmp_path.iterdir()) == []

    assert run([trizone, "init"], tmp_path).returncode == 0
    assert (tmp_path / "cluster.yaml").read_text() == (ROOT / "cluster.yaml").read_text()
    assert run([installed / "python", "-c", "import cli"], tmp_path).stderr.endswith("No module named 'cli'\n")


def failures_of_example(programs: Path, project: Path, *options: str) -> dict[str, str]:
    """Runs the tests of examples/gift_cards inside `project`. Returns the message of each one that did not pass."""
    shutil.copytree(EXAMPLE, project, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*", "__pycache__"))
    result = run([programs / "python", "-m", "pytest", "--junit-xml=results.xml", *options], project)
    print(result.stdout, result.stderr)
    cases = ElementTree.parse(project / "results.xml").findall(".//testcase")
    assert len(cases) == 8
    assert list(project.glob("trizone-*")) == []
    return {case.attrib["name"]: problem.attrib["message"] for case in cases for problem in case}


def test_example_tests_catch_both_planted_bugs_when_installed_from_the_wheel(installed: Path, project: Path) -> None:
    failures = failures_of_example(installed, project)
    assert "DID NOT RAISE" in failures.pop("test_a_card_cannot_be_spent_twice")
    assert "assert 9000 == 7000" in failures.pop("test_a_top_up_counts_once_during_a_failover")
    assert failures == {}


def test_fixed_example_app_passes_its_tests_when_trizone_is_installed_from_git(
    installed_from_git: Path, project: Path
) -> None:
    assert failures_of_example(installed_from_git, project, "-o", "pythonpath=fixed", "-n", "2") == {}


def test_trizone_up_starts_with_a_one_line_notice_if_the_c_compiler_is_missing(
    installed_from_git: Path, project: Path
) -> None:
    trizone = installed_from_git / "trizone"
    up = ["env", "CC=no-cc", f"{compiled.VARIABLE}=1", trizone, "up", "--compile", "--detach", "--http-port", "0"]
    started = run(up, project)
    assert run([trizone, "down"], project).returncode == 0
    assert started.returncode == 0, started.stderr
    (line,) = (line for line in started.stdout.splitlines() if "compil" in line.replace(str(trizone), ""))
    assert line.startswith("not compiling, so Trizone runs more slowly: C compiler `no-cc` not found")

    temporary = run([*up, "--temporary"], project)
    (directory,) = project.glob("trizone-temporary-*")
    assert run([trizone, "down", "--data", directory / "data"], project).returncode == 0
    assert "endpoint" in temporary.stdout
    assert "compiling" not in temporary.stdout
