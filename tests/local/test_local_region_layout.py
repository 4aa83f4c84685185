"""What `trizone up --regions` and its folder refuse, and what regions do not share."""

from __future__ import annotations

from pathlib import Path

import pytest
from in_process_cli import run_trizone

from local.data_dir.folder import SHIPPED_CONFIG, ClusterFolder
from local.settings.region_layout import for_region
from testbed.harness.settings import settings_text
from topology.settings.cluster import load_settings

pytestmark = pytest.mark.unit


def refused(data: Path, *arguments: object) -> str:
    ended = run_trizone(*arguments, "--data", data)
    assert ended.code == 2, ended
    return ended.err


@pytest.mark.parametrize(
    ("regions", "said"),
    [
        ("", "'' must be 1 to 32"),
        ("a", "expected 2 to 8 regions, got 1"),
        (",".join("abcdefghi"), "got 9"),
        ("a,b,a", "a is listed twice"),
        ("a,../b", "'../b' must be"),
        ("a,*system", "'*system' must be"),
        ("a,-b", "must not begin with -"),
        ("a,lock", "reserved for a file"),
    ],
)
def test_wrong_regions_leave_nothing_behind(regions: str, said: str, tmp_path: Path) -> None:
    assert said in refused(tmp_path / "data", "up", "--regions", regions)
    assert not list(tmp_path.iterdir())


def test_folder_and_file_of_one_cluster_are_not_for_several(tmp_path: Path) -> None:
    config = SHIPPED_CONFIG.parent / "deploy" / "regions" / "east.yaml"
    assert "configures the single region" in refused(tmp_path, "up", "--regions", "a,b", "--config", config)
    run_trizone("init", "--config", SHIPPED_CONFIG, "--data", tmp_path)
    assert "contains a single cluster" in refused(tmp_path, "up", "--regions", "a,b")


def test_a_folder_of_regions_says_how_to_name_one(tmp_path: Path) -> None:
    ClusterFolder(tmp_path).remember_regions(["a", "b"])
    assert f"omits existing regions of {tmp_path}: b" in refused(tmp_path, "up", "--regions", "a,c")
    assert "for example a/n1" in refused(tmp_path, "kill", "n1")
    assert "for example b/n1" in refused(tmp_path, "start", "b", "--rebuild")
    assert f"start b --data {tmp_path}" in refused(tmp_path / "b", "up")
    for command in (("ttl", "sweep"), ("doctor",), ("init", "--config", SHIPPED_CONFIG)):
        assert f"--data {tmp_path / 'b'}" in refused(tmp_path, *command)


def test_regions_share_no_folder_outside_of_their_own() -> None:
    folders = {"n1": Path("/disk"), "n2": Path("inside")}
    text = settings_text(nodes=3, routers=1, overrides={"archive": {"url": "/backups/"}}, data_folders=folders)
    settings = for_region(load_settings(text, "file"), "a")
    assert [node.data_folder for node in settings.nodes] == ["/disk/a", "inside", "nodes/n3"]
    assert settings.archive.url == "/backups/a"
