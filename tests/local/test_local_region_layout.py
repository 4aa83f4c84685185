"""Usage errors of `trizone up --regions` and of its data directory, and the paths that regions must not share."""

from pathlib import Path

import pytest
from in_process_cli import CommandResult, run_trizone
from refusals import refusal

from local.data_dir.folder import ClusterFolder
from local.settings.config_file import SHIPPED_CONFIG
from local.settings.region_layout import for_region
from testbed.harness.settings import settings_text
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit


def run_in(data: Path, *arguments: object) -> CommandResult:
    return run_trizone(*arguments, "--data", data)


@pytest.mark.parametrize(
    ("regions", "message"),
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
def test_invalid_region_list_is_refused_and_creates_no_files(regions: str, message: str, tmp_path: Path) -> None:
    assert message in refusal(run_in, tmp_path / "data", "up", "--regions", regions).usage_message
    assert not list(tmp_path.iterdir())


def test_regions_flag_is_refused_with_a_single_region_config_or_data_directory(tmp_path: Path) -> None:
    config = SHIPPED_CONFIG.parent / "deploy" / "regions" / "east.yaml"
    assert (
        "configures the single region"
        in refusal(run_in, tmp_path, "up", "--regions", "a,b", "--config", config).usage_message
    )
    run_trizone("init", "--config", SHIPPED_CONFIG, "--data", tmp_path)
    assert "contains a single cluster" in refusal(run_in, tmp_path, "up", "--regions", "a,b").usage_message


def test_errors_in_a_multi_region_directory_explain_how_to_select_a_region(tmp_path: Path) -> None:
    ClusterFolder(tmp_path).remember_regions(["a", "b"])
    assert (
        f"omits existing regions of {tmp_path}: b" in refusal(run_in, tmp_path, "up", "--regions", "a,c").usage_message
    )
    assert "for example a/n1" in refusal(run_in, tmp_path, "kill", "n1").usage_message
    assert "for example b/n1" in refusal(run_in, tmp_path, "start", "b", "--rebuild").usage_message
    assert f"start b --data {tmp_path}" in refusal(run_in, tmp_path / "b", "up").usage_message
    for command in (("ttl", "sweep"), ("doctor",), ("init", "--config", SHIPPED_CONFIG)):
        assert f"--data {tmp_path / 'b'}" in refusal(run_in, tmp_path, *command).usage_message


def test_each_region_gets_a_subdirectory_under_absolute_data_and_archive_paths() -> None:
    directories = {"n1": Path("/disk"), "n2": Path("inside")}
    text = settings_text(nodes=3, routers=1, overrides={"archive": {"url": "/backups/"}}, data_folders=directories)
    settings = for_region(load_settings(text, "file"), "a")
    assert [node.data_folder for node in settings.nodes] == ["/disk/a", "inside", "nodes/n3"]
    assert settings.archive.url == "/backups/a"
