"""What `--secure` decides, creates and checks before any process starts, and which key commands sign with."""

import json
import shutil
import socket
import stat
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from in_process_cli import run_trizone

from cli.inspection.findings import Level
from cli.inspection.security import check_security
from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder
from local.security.certificates import Issuing, ensure_certificates
from local.security.credentials import credentials_of
from local.security.preparation import require_stopped
from local.settings.config_file import read_settings
from local.settings.ports import PortClaims
from local.start.one_cluster import warn_of_risks
from local.start.options import FREE_PORT, StartOptions
from local.start.plans import plan_for, record_plan
from testbed.harness.settings import free_http_port
from topology.settings.cluster import ClusterSettings

pytestmark = pytest.mark.integration

ACCESS = """session_secret: 0123456789abcdef0123456789abcdef
users:
  alice: {access_keys: [{id: ALICE, secret: secret-key-of-alice}]}
"""
LINK = "private_links: [{name: corp, host: 127.0.0.1, http_port: %d, client_ca_file: %s}]"
# Settings files may still name the path inside the data directory.
LINK_AUTHORITY = "data/security/certificates/links/corp/ca.pem"


def prepare(directory: Path, text: str = "", secure: bool | None = None) -> ClusterSettings:
    """Prepare the directory as `trizone up` does with these settings before it starts processes."""
    (directory / "cluster.yaml").write_text(text)
    folder = ClusterFolder(directory / "data")
    folder.create()
    options = StartOptions(config=directory / "cluster.yaml", http_port=FREE_PORT, secure=secure)
    with PortClaims() as claims:
        record_plan(folder, plan_for(folder, options), options, claims, print)
    return folder.settings()


def warnings_of(settings: ClusterSettings) -> list[str]:
    return [finding.text for finding in check_security(settings, "") if finding.level is not Level.OK]


def test_secure_flag_creates_owner_only_secret_files_and_never_overwrites_them(tmp_path: Path) -> None:
    settings = prepare(tmp_path, secure=True)
    files = {path: path.read_bytes() for path in (tmp_path / "data.secrets").rglob("*.*")}
    secrets = [Path(settings.security.access_file), *(path for path in files if path.suffix == ".key")]
    assert {stat.S_IMODE(path.stat().st_mode) for path in secrets} == {0o600}
    assert (settings.security.encryption, warnings_of(settings)) == ("all", [])
    prepare(tmp_path, secure=True)
    assert {path: path.read_bytes() for path in files} == files


def test_up_and_doctor_warn_of_an_unsupported_iam_condition_key(tmp_path: Path) -> None:
    path, lines = tmp_path / "access.yaml", []
    statement = "{Effect: Deny, Action: '*', Resource: '*', Condition: {StringEquals: {'aws:SourceVpc': a}}}"
    path.write_text(f"{ACCESS}policies: {{vpc: {{Statement: {statement}}}}}")
    settings = prepare(tmp_path, f"security: {{access_file: {path}}}")
    warn_of_risks(settings, lines.append)
    (warning,) = [text for text in warnings_of(settings) if text.endswith("aws:SourceVpc")]
    assert f"warning: {warning}" in lines


def test_doctor_warns_if_the_dax_iam_role_is_not_defined(tmp_path: Path) -> None:
    access = tmp_path / "mine.yaml"
    access.write_text(ACCESS)
    access.chmod(0o600)
    settings = prepare(tmp_path, "security: {access_file: mine.yaml}\ndax: {role: cache}", secure=True)
    assert warnings_of(settings) == [f"the role cache (dax.role) is not in {access}, so DAX cannot access any table"]
    trust = {"Statement": {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}}
    access.write_text(f"{ACCESS}roles: {json.dumps({'cache': {'trust_policy': trust}})}\n")
    assert warnings_of(settings) == []


def test_secure_mode_persists_until_explicitly_turned_off(tmp_path: Path) -> None:
    prepare(tmp_path)
    security = prepare(tmp_path, secure=True).security
    assert prepare(tmp_path).security == security
    assert run_trizone("init", "--config", tmp_path / "cluster.yaml", "--data", tmp_path / "data").code == 0
    assert ClusterFolder(tmp_path / "data").settings().security == security
    opened = prepare(tmp_path, secure=False).security
    assert (opened.access_file, opened.certificates) == ("", "")


def test_moved_data_directory_uses_the_security_files_at_its_new_path(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    prepare(tmp_path / "old", secure=True)
    moved = (tmp_path / "old").rename(tmp_path / "new")
    assert prepare(moved).security.access_file == str(moved / "data.secrets" / "access.yaml")


def test_secure_mode_cannot_be_turned_off_while_the_cluster_is_running(tmp_path: Path) -> None:
    secure, folder = prepare(tmp_path, secure=True), ClusterFolder(tmp_path / "data")
    require_stopped(folder, secure, {"n1"})
    prepare(tmp_path, secure=False)
    with pytest.raises(CommandError, match="while the cluster is running") as raised:
        require_stopped(folder, secure, {"n1"})
    assert " down" in raised.value.hint


def test_security_paths_are_relative_to_the_settings_file(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(ACCESS)
    security = prepare(tmp_path, "security: {access_file: mine.yaml, certificates: tls}", secure=True).security
    assert (security.access_file, security.certificates) == (str(tmp_path / "mine.yaml"), str(tmp_path / "tls"))
    assert (tmp_path / "mine.yaml").read_text() == ACCESS


def test_restart_without_the_secure_flag_reports_missing_or_invalid_security_files(tmp_path: Path) -> None:
    security = prepare(tmp_path, secure=True).security
    Path(security.access_file).write_text(ACCESS + "usres: {}\n")
    with pytest.raises(CommandError, match=r"access\.yaml:4: unknown field"):
        prepare(tmp_path)
    Path(security.access_file).unlink()
    with pytest.raises(CommandError, match="cannot read the access file"):
        prepare(tmp_path)
    Path(security.access_file).write_text(ACCESS)
    shutil.rmtree(security.certificates)
    with pytest.raises(CommandError, match=r"tls\.crt does not exist"):
        prepare(tmp_path)


def test_privatelink_endpoint_requires_secure_mode_a_ca_file_and_a_free_port(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(CommandError, match="private_links require"):
            prepare(tmp_path, LINK % (port, LINK_AUTHORITY))
        with pytest.raises(CommandError, match=f"port {port} of private link corp is in use"):
            prepare(tmp_path, LINK % (port, LINK_AUTHORITY), secure=True)
    with pytest.raises(CommandError, match="corp: cannot read client_ca_file"):
        prepare(tmp_path, LINK % (port, "missing.pem"), secure=True)
    (link,) = prepare(tmp_path, LINK % (port, LINK_AUTHORITY), secure=True).private_links
    assert link.client_ca_file == str(tmp_path / "data.secrets/certificates/links/corp/ca.pem")


def test_automatically_chosen_http_port_avoids_privatelink_endpoint_ports(tmp_path: Path) -> None:
    folder, config = ClusterFolder(tmp_path / "data"), tmp_path / "cluster.yaml"
    folder.create()
    first_choice = free_http_port(folder.path, 1)
    config.write_text(LINK % (first_choice, LINK_AUTHORITY))
    options = StartOptions(config=config, http_port=FREE_PORT, secure=True)
    with PortClaims() as claims:
        (settings,) = record_plan(folder, plan_for(folder, options), options, claims, print).values()
    assert settings.routers[0].http_port != settings.private_links[0].http_port == first_choice


def test_cli_uses_environment_credentials_if_the_access_file_is_missing(tmp_path: Path) -> None:
    settings = prepare(tmp_path, secure=True)
    variables = {"AWS_ACCESS_KEY_ID": "MINE", "AWS_SECRET_ACCESS_KEY": "secret"}
    path = Path(settings.security.access_file)
    assert credentials_of(settings, environment=variables).secret in path.read_text()
    path.unlink()
    assert credentials_of(settings, environment=variables).access_key == "MINE"
    with pytest.raises(CommandError, match="cannot read the access file"):
        credentials_of(settings, environment={})


def test_env_command_prints_the_credentials_of_the_given_user(tmp_path: Path) -> None:
    Path(prepare(tmp_path, secure=True).security.access_file).write_text(ACCESS)
    data = ("--data", tmp_path / "data")
    assert "export AWS_SECRET_ACCESS_KEY=secret-key-of-alice\n" in run_trizone("env", "--user", "alice", *data).out
    variables = json.loads(run_trizone("env", "--user", "alice", "--json", *data).out)
    assert variables["AWS_ENDPOINT_URL"].startswith("https://")
    assert Path(variables["AWS_CA_BUNDLE"]).is_file()
    misspelt = run_trizone("env", "--user", "alise", *data)
    assert (misspelt.code, misspelt.out, "alice" in misspelt.err) == (2, "", True)


def test_doctor_warns_of_missing_tls_and_of_readable_secrets(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(ACCESS)
    (tmp_path / "mine.yaml").chmod(0o644)
    readable, no_tls = warnings_of(prepare(tmp_path, "security: {access_file: mine.yaml}"))
    assert readable == f"other users have access to {tmp_path / 'mine.yaml'}"
    assert "no TLS" in no_tls


def test_doctor_warns_of_certificates_that_expire_soon_and_up_renews_them(tmp_path: Path) -> None:
    long_ago = Issuing(now=datetime.now(UTC) - timedelta(days=360))
    ensure_certificates(prepare(tmp_path), tmp_path / "tls", long_ago)
    (tmp_path / "cluster.yaml").write_text("security: {certificates: tls}")
    assert sum("expires soon" in text for text in warnings_of(read_settings(tmp_path / "cluster.yaml"))) == 4
    assert warnings_of(prepare(tmp_path, "security: {certificates: tls}", secure=True)) == []
