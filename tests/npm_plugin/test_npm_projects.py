"""Projects that use the packed trizone-test pass, with clusters of their own and with one that is running."""

from __future__ import annotations

import shutil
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


def test_each_vitest_worker_has_a_cluster_for_all_its_files(project: Project) -> None:
    assert "7 passed" in project.run("vitest", "--maxWorkers=2", "common/", "failover.test", PARALLEL="1")
    assert (len(project.clusters()), len(set(project.clusters()))) == (3, 2)


def test_jest_keeps_its_cluster_between_files(project: Project) -> None:
    assert "5 passed" in project.run("jest", "--runInBand", "common/")
    assert (len(project.clusters()), len(set(project.clusters()))) == (2, 1)


@pytest.mark.parametrize("tool", ["vitest", "jest"])
def test_workers_take_turns_on_a_running_cluster(project: Project, control_url: str, tool: str) -> None:
    assert "5 passed" in project.run(tool, "--maxWorkers=2", "common/", TRIZONE_CONNECT=control_url)
    assert [event[0] for event in project.events() if event[0] in ("start", "end")] == ["start", "end"] * 2
    assert len(set(project.clusters())) == 1


def test_the_types_fit_their_users_and_the_source(project: Project) -> None:
    shutil.copytree(Path(__file__).parents[2] / "plugins" / "npm", project.path / "source")
    project.run("tsc")
    project.run("tsc", "--project", "source")
