"""Where `make test-compose` cannot run, it reports a helpful reason and exits with status 3."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from chaos import scenario_loader
from deploy.docker import EngineError, compose_command, reason_without_engine, run
from deploy.image import ROOT, cache_folder, source_files
from deploy.support import ensure_support_images
from scripts.compose.engine import PROGRAMS, PrivateEngine, reason_not_to_start, without_docker
from scripts.compose.prove import EXIT_CANNOT, SCENARIOS

pytestmark = pytest.mark.unit


def which(*programs: str):
    """A `shutil.which` for a machine that has only these programs."""
    return lambda name: f"/usr/bin/{name}" if name in programs else None


def write_script(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def test_missing_docker_is_reported_with_its_package_name() -> None:
    assert "apt-get install docker.io" in reason_without_engine(which())


def test_unreachable_docker_daemon_is_reported_with_the_original_error_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_script(tmp_path / "docker", "echo 'Cannot connect to the Docker daemon at x' >&2; exit 1")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    reason = reason_without_engine()
    assert reason.startswith("cannot connect to a Docker engine")
    assert "Cannot connect to the Docker daemon" in reason


def test_compose_is_found_as_a_plugin_or_as_a_standalone_program(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_script(tmp_path / "docker", "exit 1")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with pytest.raises(EngineError, match="neither `docker compose` nor `docker-compose`"):
        compose_command(which())
    assert compose_command(which("docker-compose")) == ("docker-compose",)
    write_script(tmp_path / "docker", "exit 0")
    assert compose_command(which()) == ("docker", "compose")


@pytest.mark.parametrize("missing", PROGRAMS)
def test_docker_daemon_is_not_started_when_a_required_program_is_missing(missing: str) -> None:
    reason = reason_not_to_start(which(*(name for name in PROGRAMS if name != missing)), user=0)
    assert f"requires {missing} (Debian: apt-get install" in reason


def test_only_root_can_start_a_docker_daemon() -> None:
    assert "only root" in reason_not_to_start(which(*PROGRAMS), user=1000)
    assert reason_not_to_start(which(*PROGRAMS), user=0) == ""


def run_module(
    tmp_path: Path, path: str, module: str = "scripts.compose.prove", **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run a module on a machine that has only the programs on `path`."""
    environment = {"PATH": path, "HOME": str(tmp_path), "TRIZONE_CACHE": str(tmp_path / "cache"), **variables}
    command = [sys.executable, "-m", module]
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False, timeout=60)


def test_make_test_compose_reports_missing_docker_and_exits_with_status_3(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    done = run_module(tmp_path, str(tmp_path / "empty"))
    assert (done.returncode, done.stderr) == (EXIT_CANNOT, "")
    assert "make test-compose cannot run here: the `docker` command is not installed" in done.stdout
    assert not (tmp_path / "cache").exists(), "nothing should have been started"


@pytest.mark.slow
@pytest.mark.rotating("Makefile", "deploy", "scripts/compose")
def test_make_up_compose_without_docker_suggests_make_up(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    done = run_module(tmp_path, str(tmp_path / "empty"), "scripts.compose.up")
    assert (done.returncode, done.stderr) == (EXIT_CANNOT, "")
    assert "the `docker` command is not installed" in done.stdout
    assert "make up" in done.stdout


def test_unavailable_balancer_and_monitoring_images_are_skipped_with_the_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_script(tmp_path / "docker", '[ "$1" = pull ] || exit 0; echo "no such host" >&2; exit 1')
    # Without debootstrap, no image can be built from Debian's packages.
    monkeypatch.setenv("PATH", str(tmp_path))
    found = ensure_support_images(lambda _: None, tmp_path / "cache")
    assert found.images == {}
    assert found.missing.keys() == {"balancer", "prometheus", "grafana"}
    assert "no such host" in found.missing["grafana"]
    assert "debootstrap" in found.missing["balancer"]


@pytest.mark.slow
@pytest.mark.rotating("Makefile", "deploy", "scripts/compose")
@pytest.mark.parametrize(("variable", "pulls"), [({}, 0), ({"TRIZONE_PULL": "1"}, 1)], ids=["by default", "on request"])
def test_container_tests_pull_images_only_if_pulling_is_enabled(
    tmp_path: Path, variable: dict[str, str], pulls: int
) -> None:
    # A Docker without images or a registry, which records its subcommands.
    write_script(tmp_path / "docker", f'echo "$1" >> {tmp_path}/calls; [ "$1" != pull ] || exit 1; echo')
    done = run_module(tmp_path, str(tmp_path), **variable)
    assert (tmp_path / "calls").read_text().split().count("pull") == pulls
    assert ("was not pulled: set TRIZONE_PULL=1" in done.stdout) == (pulls == 0)


def test_dockerd_startup_failure_is_reported_with_its_last_output(tmp_path: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can start dockerd")
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in PROGRAMS:
        failing = name in ("docker", "dockerd")
        write_script(programs / name, f"echo 'no {name} in this kernel' >&2; exit {1 if failing else 0}")
    done = run_module(tmp_path, f"{programs}:/usr/bin:/bin")
    assert done.returncode == EXIT_CANNOT
    assert "dockerd failed to start: overlay2: cannot connect to a Docker engine" in done.stdout
    assert "no dockerd in this kernel" in done.stdout
    assert "vfs: " in done.stdout, "the fallback storage driver should have been tried"


def test_firewall_rules_and_bridges_are_restored_after_dockerd_fails_to_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The fake machine keeps its firewall rules and bridges in two files.
    (tmp_path / "rules").write_text(BEFORE)
    (tmp_path / "bridges").write_text("br-0a\n")
    programs = {
        "docker": "exit 1",
        "dockerd": r"echo $@ > arguments; echo '-A FORWARD -j DOCKER' >> rules; printf 'docker0\nbr-0b\n' >> bridges",
        "iptables-save": "cat rules",
        "iptables-restore": "cat > rules",
        "ip": "if [ $2 = delete ]; then grep -vx $3 bridges > left; mv left bridges; else cat bridges; fi",
    }
    for name, script in programs.items():
        write_script(tmp_path / name, f"cd {tmp_path}\n{script}")
    (tmp_path / "forwarding").write_text("0")
    engine = PrivateEngine(tmp_path / "cache", tmp_path, forwarding=tmp_path / "forwarding")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("DOCKER_HOST", engine.host)
    with pytest.raises(EngineError, match="dockerd failed to start"):
        engine.start()
    assert (tmp_path / "rules").read_text() == BEFORE
    assert (tmp_path / "bridges").read_text() == "br-0a\n"
    assert "--bridge none" not in (tmp_path / "arguments").read_text(), "`docker run --publish` needs the bridge"


def test_failing_hanging_or_missing_subprocess_raises_an_error_naming_the_cause() -> None:
    with pytest.raises(EngineError, match="failed with status 3: broken"):
        run(["sh", "-c", "echo broken >&2; exit 3"])
    with pytest.raises(EngineError, match=r"did not finish within 0\.2 s"):
        run(["sleep", "60"], timeout_s=0.2)
    with pytest.raises(EngineError, match=r"command .* not found"):
        run(["no-such-command"])


def test_image_build_is_refused_outside_a_source_tree(tmp_path: Path) -> None:
    with pytest.raises(EngineError, match="is not a source tree"):
        source_files(tmp_path)


def test_cache_directory_is_taken_from_trizone_cache_or_xdg_cache_home() -> None:
    assert cache_folder({"TRIZONE_CACHE": "/x"}) == Path("/x")
    assert cache_folder({"XDG_CACHE_HOME": "/home/me/.c"}) == Path("/home/me/.c/trizone")


BEFORE = """*filter
:INPUT ACCEPT [0:0]
:FORWARD ACCEPT [0:0]
:OUTPUT ACCEPT [5:300]
-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT
COMMIT
"""
AFTER = """*filter
:INPUT ACCEPT [0:0]
:FORWARD DROP [0:0]
:OUTPUT ACCEPT [5:300]
:DOCKER - [0:0]
:DOCKER-USER - [0:0]
-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT
-A INPUT -p tcp -m tcp --dport 443 -j ACCEPT
-A FORWARD -j DOCKER-USER
-A FORWARD -i docker0 -o docker0 -j ACCEPT
-A FORWARD -o br-0123 -j DOCKER
-A FORWARD -i br-0123 ! -o br-0123 -j ACCEPT
-A DOCKER-USER -j RETURN
COMMIT
"""
NAT_AFTER = """*nat
:POSTROUTING ACCEPT [0:0]
:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 10.9.0.0/24 -j MASQUERADE
-A POSTROUTING -s 172.18.0.0/16 ! -o br-0123 -j MASQUERADE
-A POSTROUTING -s 172.18.0.3/32 -d 172.18.0.3/32 -p tcp -m tcp --dport 8000 -j MASQUERADE
COMMIT
"""


def test_firewall_cleanup_keeps_rules_that_other_programs_added() -> None:
    own = "-A INPUT -p tcp -m tcp --dport 443 -j ACCEPT\n"
    assert without_docker(AFTER, BEFORE) == BEFORE.replace("COMMIT", own + "COMMIT")
    before = "*nat\n:POSTROUTING ACCEPT [0:0]\n-A POSTROUTING -s 10.9.0.0/24 -j MASQUERADE\nCOMMIT\n"
    assert without_docker(NAT_AFTER, before) == before
    # The rules of another Docker engine that were there before are kept.
    assert without_docker(AFTER + "-A DOCKER-USER -j DROP\n", AFTER) == AFTER
    # A firewall that had no rules at all prints nothing.
    assert ":FORWARD ACCEPT" in without_docker(AFTER, "")


@pytest.mark.rotating("deploy")
@pytest.mark.slow
def test_chaos_tool_includes_the_docker_compose_scenarios() -> None:
    # `trizone chaos` is found through the installed distribution, which may be older than this tree.
    command = [sys.executable, "-m", "trizone_server", "chaos", "run", "no-such-scenario", "--against", "compose"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=60)
    assert "scenario 'no-such-scenario' not found" in done.stderr
    assert set(SCENARIOS) <= set(scenario_loader.names())


def test_foreground_dockerd_script_reports_that_docker_is_not_installed(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    done = run_module(tmp_path, str(tmp_path / "empty"), "scripts.compose.foreground")
    assert (done.returncode, done.stderr) == (EXIT_CANNOT, "")
    assert "cannot start a Docker engine: the `docker` command is not installed" in done.stdout
