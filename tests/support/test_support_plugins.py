"""The suite's own plugins, tested on a small suite: tiers, rotation and the summary of a parallel run."""

import os
import re
import shutil
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest
from suite_rotation import CHANGED_UNITS_MAX, SHARES

from local.base.processes import usable_cores

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.rotating("tests/support/suite_rotation.py", "tests/support/suite_tiers.py"),
]

HERE = Path(__file__).parent
FILES = {
    "test_a.py": "@pytest.mark.unit\ndef test_unit(measured): measured('42 answers')",
    "test_b.py": (
        "pytestmark = pytest.mark.cluster\ndef test_cluster(): pass\n@pytest.mark.fast\ndef test_fast_cluster(): pass"
    ),
}


def run_suite(directory: Path, files: dict[str, str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest on `files`, with the project's settings and plugins."""
    shutil.copy(HERE.parents[1] / "pyproject.toml", directory)
    (directory / "tests" / "support").mkdir(parents=True, exist_ok=True)
    for plugin in HERE.glob("suite_*.py"):
        shutil.copy(plugin, directory / "tests" / "support")
    for name, text in files.items():
        (directory / "tests" / name).write_text(f"import pytest\n{text}\n")
    command = [sys.executable, "-m", "pytest", f"--basetemp={directory / 'tmp'}", *options]
    environment = os.environ | {"PYTEST_ADDOPTS": ""}
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False, timeout=100
    )


@pytest.mark.parametrize(("tier", "names"), [("not slow", ["fast_cluster", "unit"]), ("slow", ["cluster"])])
def test_each_test_is_either_fast_or_slow_and_cluster_tests_are_collected_first(
    tmp_path: Path, tier: str, names: list[str]
) -> None:
    done = run_suite(tmp_path, FILES, "--collect-only", "-q", "-m", tier)
    assert re.findall(r"::test_(\w+)", done.stdout) == names


def test_a_unit_test_can_be_marked_slow(tmp_path: Path) -> None:
    files = {
        "test_a.py": "pytestmark = pytest.mark.unit\ndef test_quick(): pass\n@pytest.mark.slow\ndef test_long(): pass"
    }
    done = run_suite(tmp_path, files, "--collect-only", "-q", "-m", "slow")
    assert re.findall(r"::test_(\w+)", done.stdout) == ["long"]


def test_test_files_that_use_the_shared_cluster_run_last(tmp_path: Path) -> None:
    files = FILES | {"test_aa.py": "@pytest.mark.cluster\ndef test_shared(shared_cluster): pass"}
    done = run_suite(tmp_path, files, "--collect-only", "-q")
    assert re.findall(r"::test_(\w+)", done.stdout) == ["cluster", "fast_cluster", "unit", "shared"]


@pytest.mark.parametrize("markers", ["", "@pytest.mark.unit\n@pytest.mark.cluster\n"], ids=["none", "two"])
def test_missing_or_multiple_test_kind_markers_are_an_error(tmp_path: Path, markers: str) -> None:
    done = run_suite(tmp_path, {"test_a.py": f"{markers}def test_it(): pass"})
    assert done.returncode != 0
    assert "test_a.py::test_it needs exactly one of the markers" in done.stdout + done.stderr


def test_parallel_run_summary_shows_measurements_and_the_slowest_files(tmp_path: Path) -> None:
    done = run_suite(tmp_path, FILES, "-n", "auto", "--maxprocesses", "3")
    assert done.returncode == 0, done.stdout
    assert f"{min(usable_cores() + 1, 3)} workers" in done.stdout
    assert "\n42 answers\n" in done.stdout
    assert sorted(re.findall(r"\d+ s +\d+ s  tests/(\S+)", done.stdout)) == sorted(FILES)


ROTATING = {
    "test_each.py": f"""
pytestmark = pytest.mark.cluster
@pytest.mark.rotating("tool", separate=True)
@pytest.mark.parametrize("number", range({SHARES}))
def test_each(number): pass
@pytest.mark.rotating("tool")
@pytest.mark.fast
def test_fast(): pass
def test_always(): pass
""",
    "test_pair.py": """
pytestmark = [pytest.mark.cluster, pytest.mark.rotating("page.md")]
def test_first(): pass
def test_second(): pass
""",
}
SEEDED_DEFECT = """
import pytest
from patched import Leader
def never_commits(patch): patch.setattr(Leader, "commits", False)
@pytest.mark.simulation
@pytest.mark.rotating("tool")
@pytest.mark.parametrize("defect", [never_commits])
def test_found(defect): pass
"""
OVERVIEW = Path("tool", "OVERVIEW.md")
EACH, PAIR, ALWAYS = {f"each[{number}]" for number in range(SHARES)}, {"first", "second"}, {"fast", "always"}


def git(directory: Path, *arguments: str) -> str:
    command = ["git", "-c", "user.name=a", "-c", "user.email=a@b.invalid", *arguments]
    return subprocess.check_output(command, cwd=directory, env={"PATH": os.environ["PATH"]}, text=True).strip()


def commit_with_share(directory: Path, share: int) -> None:
    """Commit everything, with a hash that selects this share."""
    git(directory, "add", "--all")
    git(directory, "commit", "--allow-empty", "--message=0")
    attempts = count(1)
    while int(git(directory, "rev-parse", "HEAD"), 16) % SHARES != share:
        git(directory, "commit", "--allow-empty", "--amend", f"--message={next(attempts)}")


def selected(directory: Path, *options: str) -> set[str]:
    done = run_suite(directory, {}, "--collect-only", "-q", *options)
    assert done.returncode == 0, done.stdout + done.stderr
    return set(re.findall(r"::test_(\S+)", done.stdout))


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """A suite with rotating tests. Its first commit, tagged `base`, selects share 1."""
    (tmp_path / "tool").mkdir()
    for name in ("tool/code.py", OVERVIEW, "page.md"):
        (tmp_path / name).touch()
    assert run_suite(tmp_path, ROTATING, "--collect-only").returncode == 0
    git(tmp_path, "init")
    commit_with_share(tmp_path, 1)
    git(tmp_path, "tag", "base")
    return tmp_path


def test_commit_hash_selects_which_subset_of_the_tests_runs(repository: Path) -> None:
    assert selected(repository) == ALWAYS | EACH | PAIR
    (repository / OVERVIEW).write_text("changed")
    assert selected(repository, "--rotate-since=base") == ALWAYS | {"each[1]"}
    commit_with_share(repository, 0)
    assert selected(repository, "--rotate-since=base") == ALWAYS | {"each[0]"} | PAIR
    done = run_suite(repository, {}, "--rotate-since=base", "-n2")
    assert done.returncode == 0, done.stdout
    listed = "".join(f"    test_each[{number}]\n" for number in range(1, SHARES))
    assert re.search(f"left out: {SHARES - 1} =+\ntests/test_each.py\n{re.escape(listed)}=", done.stdout), done.stdout


@pytest.mark.parametrize(
    ("path", "is_committed", "expected"),
    [
        ("tool/code.py", True, EACH),
        ("tool/new.py", False, EACH),
        ("page.md", False, PAIR),
        ("tests/test_pair.py", True, PAIR),
    ],
    ids=["a file in a directory", "a new file", "a file", "its own file"],
)
def test_rarely_run_test_is_selected_when_the_code_under_test_changes(
    repository: Path, path: str, is_committed: bool, expected: set[str]
) -> None:
    with (repository / path).open("a") as file:
        file.write("# changed\n")
    if is_committed:
        commit_with_share(repository, 1)
    assert selected(repository, "--rotate-since=base") == ALWAYS | {"each[1]"} | expected


def test_number_of_tests_selected_for_a_code_change_is_capped(repository: Path) -> None:
    wide = ROTATING["test_each.py"].replace(f"range({SHARES})", f"range({10 * SHARES})")
    done = run_suite(repository, {"test_each.py": wide}, "--rotate-since=base", "-n2")
    assert f" {len(ALWAYS) + 10 + CHANGED_UNITS_MAX} passed" in done.stdout
    assert f"\n{10 * SHARES - 10 - CHANGED_UNITS_MAX} of them cover the change: run `.ci/run --full`\n" in done.stdout


def test_new_simulation_test_is_never_skipped_by_test_sampling(repository: Path) -> None:
    (repository / "tests" / "simulation").mkdir()
    text = f"@pytest.mark.simulation\n@pytest.mark.parametrize('number', range({SHARES}))\ndef test_new(number): pass"
    (repository / "tests" / "simulation" / "test_simulation_defects.py").write_text(f"import pytest\n{text}\n")
    commit_with_share(repository, 1)
    assert selected(repository, "--rotate-since=HEAD") >= {f"new[{number}]" for number in range(SHARES)}


def test_mutation_test_is_selected_when_the_mutated_module_changes(repository: Path) -> None:
    patched = repository / "patched.py"
    patched.write_text("class Leader: pass\n")
    (repository / "tests" / "test_seeded.py").write_text(SEEDED_DEFECT)
    commit_with_share(repository, SHARES - 1)
    assert "found[never_commits]" not in selected(repository, "--rotate-since=HEAD")
    patched.write_text("class Leader: commits = True\n")
    assert "found[never_commits]" in selected(repository, "--rotate-since=HEAD")


def test_rotating_marker_without_source_paths_is_an_error(tmp_path: Path) -> None:
    done = run_suite(tmp_path, {"test_a.py": "@pytest.mark.cluster\n@pytest.mark.rotating\ndef test_it(): pass"})
    assert done.returncode != 0
    assert "test_a.py::test_it is marked rotating, but does not name the paths" in done.stdout + done.stderr


def test_selecting_tests_by_an_unknown_commit_or_missing_path_fails(repository: Path) -> None:
    done = run_suite(repository, {}, "--rotate-since=nowhere")
    assert done.returncode != 0
    assert "--rotate-since: git diff failed: fatal: bad revision 'nowhere'" in done.stderr
    (repository / "page.md").unlink()
    done = run_suite(repository, {})
    assert done.returncode != 0
    assert "test_pair.py::test_first covers paths that do not exist" in done.stdout + done.stderr
