"""TRIZONE_DATA selects the data directory unless the command line does."""

from pathlib import Path

import pytest
from in_process_cli import run_trizone

pytestmark = pytest.mark.unit


@pytest.fixture(autouse=True)
def _variable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRIZONE_DATA", str(tmp_path / "from-variable"))


@pytest.mark.parametrize("line", ["status", "kill n1", "backup", "backup list", "node add"])
def test_trizone_data_variable_sets_the_default_directory(line: str, tmp_path: Path) -> None:
    assert f"there is no cluster in {tmp_path / 'from-variable'}" in run_trizone(*line.split()).err


@pytest.mark.parametrize("line", ["status --data typed", "backup list --data typed", "backup --data typed list"])
def test_data_option_overrides_the_environment_variable(line: str, tmp_path: Path) -> None:
    assert f"there is no cluster in {tmp_path / 'typed'}" in run_trizone(*line.split()).err


def test_command_suggested_in_an_error_repeats_the_data_flag() -> None:
    assert "up --data data" in run_trizone("status", "--data", "data").err


def test_first_init_writes_the_settings_file_and_the_second_prepares_the_data_directory(tmp_path: Path) -> None:
    assert run_trizone("init").code == 0
    assert [path.name for path in tmp_path.iterdir()] == ["cluster.yaml"]
    assert run_trizone("init").code == 0
    assert (tmp_path / "from-variable" / "cluster-id").exists()


def test_node_join_ignores_the_environment_variable_and_requires_the_data_option() -> None:
    assert "--join needs --data" in run_trizone("node", "add", "--join", "127.0.0.1:1").err
