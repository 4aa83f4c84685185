"""The account of a cluster: how it is chosen, how a data directory keeps it, and how commands use it."""

import json
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from plugin_helpers import options as plugin_options
from pytest_trizone.server import arguments_of

from access.policy import parse_policy
from cli.inspection.condition import check_folder
from dynamo.arns import DEFAULT_ACCOUNT, own_account, use_account
from local.base.errors import CommandError
from local.control.description import require
from local.data_dir.folder import ClusterFolder
from local.settings.ports import PortClaims
from local.start.options import FREE_PORT, StartOptions
from local.start.plans import plan_for, record_plan
from node.storage.identity import DataMismatch, claim
from node.storage.in_memory import MemoryStore
from server.cluster_files import load_cluster
from server.core import region_hello
from topology.settings.account import qualified
from topology.settings.loader import SettingsError, load_settings

pytestmark = pytest.mark.unit

MINE, OTHER = "111122223333", "444455556666"


def prepared(
    data: Path, settings: str = "", account_id: str | None = None, regions: str | None = None
) -> ClusterFolder:
    """Prepare the directory as `trizone up` does before it starts processes."""
    folder = ClusterFolder(data)
    folder.path.mkdir(exist_ok=True)
    options = StartOptions(http_port=FREE_PORT, account_id=account_id, regions=regions)
    with PortClaims() as claims:
        record_plan(folder, plan_for(folder, options, load_settings(settings, "cluster.yaml")), options, claims, print)
    return folder


def files_in(folder: ClusterFolder) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.path.rglob("*") if path.is_file()}


@pytest.mark.parametrize("written", [MINE, f'"{MINE}"', "012345678901", "012345670123", DEFAULT_ACCOUNT])
def test_account_id_keeps_its_digits_even_if_yaml_reads_it_as_a_number(written: str) -> None:
    assert load_settings(f"account_id: {written}", "cluster.yaml").account_id == written.strip('"')


@pytest.mark.parametrize("written", ["1234", "1111-2222-3333", "true", "''", f"[{MINE}]", ""])
def test_account_id_must_have_twelve_digits(written: str, tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"cluster\.yaml:1: account_id: (must be 12 digits|value is missing)"):
        load_settings(f"account_id: {written}", "cluster.yaml")
    with pytest.raises(CommandError, match="--account-id must be 12 digits"):
        prepared(tmp_path, account_id=written)


def test_data_directory_keeps_its_account_id_and_refuses_a_different_one(tmp_path: Path) -> None:
    prepared(tmp_path, f"account_id: {OTHER}", account_id="012345670123")
    folder = prepared(tmp_path)
    assert folder.account_id() == "012345670123"
    before = files_in(folder)
    for settings, option in [("", OTHER), ("", DEFAULT_ACCOUNT), (f"account_id: {DEFAULT_ACCOUNT}", None)]:
        with pytest.raises(CommandError, match=f"account_id: was 012345670123, now {option or DEFAULT_ACCOUNT}"):
            prepared(tmp_path, settings, option)
    assert files_in(folder) == before


def test_default_account_is_not_written_to_the_data_directory(tmp_path: Path) -> None:
    folder = prepared(tmp_path, account_id=DEFAULT_ACCOUNT)
    assert "account_id" not in folder.settings_path.read_text()
    assert folder.cluster_id() == (tmp_path / "cluster-id").read_text().strip()
    with pytest.raises(CommandError, match=f"account_id: was {DEFAULT_ACCOUNT}, now {MINE}"):
        prepared(tmp_path, account_id=MINE)


def test_added_region_inherits_the_account_id_of_existing_regions(tmp_path: Path) -> None:
    prepared(tmp_path, account_id=MINE, regions="a,b")
    regions = prepared(tmp_path, regions="c,b,a").regions()
    assert {name: region.founding_settings().account_id for name, region in regions.items()} == dict.fromkeys(
        "abc", MINE
    )


def test_region_handshake_token_depends_on_the_account_id() -> None:
    texts = (f"account_id: {account}\nregions: {{own: a, token: {'t' * 32}}}" for account in (DEFAULT_ACCOUNT, MINE))
    default, mine = (region_hello(load_settings(text, "cluster.yaml"), "id").token for text in texts)
    assert default == "t" * 32 != mine


def test_init_saves_the_account_id_so_that_other_processes_load_it(tmp_path: Path) -> None:
    config, folder = tmp_path / "settings.yaml", ClusterFolder(tmp_path / "data")
    for text, code in [(f"account_id: {MINE}", 0), ("", 0), (f"account_id: {OTHER}", 2)]:
        config.write_text(text)
        assert run_trizone("init", "--config", config, "--data", folder.path).code == code
    use_account(DEFAULT_ACCOUNT)
    assert load_cluster(folder.settings_path)[1] == folder.cluster_id()
    assert own_account() == MINE
    # A router with other settings is not a member of this cluster.
    folder.settings_path.with_name("other.yaml").write_text(f"account_id: {OTHER}")
    assert load_cluster(folder.settings_path.with_name("other.yaml"))[1] != folder.cluster_id()


def test_doctor_reports_an_invalid_saved_account_id_only_once(tmp_path: Path) -> None:
    folder = prepared(tmp_path, account_id=MINE)
    folder.settings_path.write_text(folder.settings_path.read_text().replace(MINE, "1111"))
    assert sum("must be 12 digits" in str(finding) for finding in check_folder(folder)) == 1


def test_a_node_refuses_the_data_of_another_account() -> None:
    store = MemoryStore()
    claim(store, node_id="n1", cluster_id="id", partitions={})
    with pytest.raises(DataMismatch, match=f"belongs to account {DEFAULT_ACCOUNT}, but account_id is {MINE}"):
        claim(store, node_id="n1", cluster_id=qualified("id", MINE), partitions={})


def test_pytest_plugin_refuses_a_running_cluster_with_a_different_account_id(tmp_path: Path) -> None:
    assert arguments_of(plugin_options(account_id=MINE)) == [f"--account-id={MINE}"]
    folder = prepared(tmp_path, account_id=MINE)
    require(folder, {"account_id": MINE})
    with pytest.raises(CommandError, match=f"running cluster has account_id = {MINE}") as raised:
        require(folder, {"account_id": OTHER})
    assert "--account-id" in raised.value.hint


def test_policy_test_command_takes_the_account_id_from_its_flag_or_the_cluster(tmp_path: Path) -> None:
    statement = {"Effect": "Allow", "Action": "*", "Resource": f"arn:aws:dynamodb:us-east-1:{MINE}:table/orders"}
    policy, data = tmp_path / "policy.json", tmp_path / "data"
    policy.write_text(json.dumps({"Statement": statement}))
    command = ["policy", "test", "GetItem", "orders", "--policy", policy, "--data", data]
    denied = run_trizone(*command)
    assert denied.code == 1
    assert f"it names account {MINE}, but the cluster's account is {DEFAULT_ACCOUNT}" in " ".join(denied.out.split())
    assert run_trizone(*command, "--account-id", MINE).code == 0
    prepared(data, account_id=MINE)
    allowed = run_trizone(*command)
    assert (allowed.code, allowed.err) == (0, "")


@pytest.mark.parametrize(
    ("principal", "account", "warns"),
    [(OTHER, "*", True), ("*", OTHER, True), (OTHER, MINE, False), (MINE, "", False), ("*", "*", False)],
)
def test_a_policy_that_names_only_other_accounts_gets_a_warning(principal: str, account: str, warns: bool) -> None:
    use_account(MINE)
    statement = {"Effect": "Allow", "Action": "*", "Resource": f"arn:aws:dynamodb:*:{account}:table/orders"}
    warning = parse_policy({"Statement": statement | {"Principal": {"AWS": principal}}}, "resource", "p").warning()
    assert (f"names account {OTHER}" in warning and "--account-id" in warning) if warns else not warning
