"""`trizone certs`, and the rules by which certificates are issued and renewed."""

import errno
import json
import shutil
import stat
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from certificate_files import SETTINGS, issue, new_directory
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store
from in_process_cli import run_trizone
from refusals import refusal

from local.base.errors import CommandError
from local.security.certificates import Issuing, _changing, ensure_certificates
from wire.tls_roles import ROLES

pytestmark = pytest.mark.unit

CONFIG = """
nodes:
  - {id: n1, az: az-a, host: n1, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, host: n2, port: 7101, metrics_port: 7201}
  - {id: n3, az: az-c, host: 10.0.0.3, port: 7101, metrics_port: 7201}
routers:
  - {id: r1, az: az-a, http_host: r1, http_port: 8000, metrics_port: 7201}
security: {certificates: certificates}
"""
LOOPBACK = {"localhost", "127.0.0.1", "::1"}


def shown(directory: Path) -> dict[str, Any]:
    listed = json.loads(run_trizone("certs", "show", "--json", "--dir", directory).out)
    return {entry["name"]: entry for entry in listed["certificates"]}


def contents(directory: Path, pattern: str = "**/*.*") -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.glob(pattern)}


def certificate_at(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def test_certificates_are_created_from_settings_and_renewal_keeps_added_hosts(tmp_path: Path) -> None:
    config, directory = tmp_path / "cluster.yaml", tmp_path / "certificates"
    config.write_text(CONFIG)
    assert run_trizone("certs", "create", "--config", config, "--router-host", "DB.example.com", "--days", 30).code == 0
    assert run_trizone("certs", "create", "--config", config, "--node-host", "*").code == 0
    keys, certificates = contents(directory, "*/tls.key"), contents(directory, "*/tls.crt")
    assert run_trizone("certs", "renew", "--dir", directory).code == 0

    entries = shown(directory)
    assert list(entries) == ["authority", *ROLES]
    assert set(entries["node"]["hosts"]) == {*LOOPBACK, "n1", "n2", "10.0.0.3", "*"}
    assert set(entries["router"]["hosts"]) == {*LOOPBACK, "r1", "db.example.com"}
    assert (datetime.fromisoformat(entries["router"]["expires"]) - datetime.now(UTC)).days == 29
    assert contents(directory, "*/tls.key") == keys
    assert [path.parent.name for path, _ in certificates.items() & contents(directory).items()] == ["authority"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in keys} == {0o600}


def test_certificates_pass_ca_browser_forum_validation(tmp_path: Path) -> None:
    """cryptography's verifier applies the CA/Browser Forum's profile, which is stricter than that of any client."""
    policy = PolicyBuilder().store(Store([certificate_at(new_directory(tmp_path) / "ca.pem")]))
    policy.build_server_verifier(x509.DNSName("localhost")).verify(certificate_at(tmp_path / "router/tls.crt"), [])
    policy.build_client_verifier().verify(certificate_at(tmp_path / "operator/tls.crt"), [])


@pytest.mark.parametrize(("days_later", "renewed"), [(0, 0), (240, 0), (250, 4), (400, 4)])
def test_certificates_are_renewed_in_the_last_third_of_their_lifetime(
    tmp_path: Path, days_later: int, renewed: int
) -> None:
    issuing = Issuing(now=datetime.now(UTC) + timedelta(days=days_later))
    assert len(ensure_certificates(SETTINGS, new_directory(tmp_path), issuing)) == renewed


def test_renewal_never_replaces_certificates_issued_by_another_ca(tmp_path: Path) -> None:
    own, other = new_directory(tmp_path / "own"), new_directory(tmp_path / "other")
    shutil.copytree(other / "router", own / "router", dirs_exist_ok=True)
    with (own / "ca.pem").open("a") as bundle:
        bundle.write((other / "ca.pem").read_text())
    assert run_trizone("certs", "renew", "--new-key", "--dir", own).code == 0
    assert (own / "router/tls.crt").read_bytes() == (other / "router/tls.crt").read_bytes()
    assert (own / "node/ca.crt").read_text().count("BEGIN CERTIFICATE") == 2

    shutil.rmtree(own / "authority")
    before = contents(own)
    assert "no authority/tls.key" in refusal(run_trizone, "certs", "renew", "--dir", own).usage_message
    assert ensure_certificates(SETTINGS, own, Issuing(renews_all=True)) == []
    assert contents(own) == before


def test_show_fails_with_the_reason_if_a_certificate_is_unusable(tmp_path: Path) -> None:
    issue(new_directory(tmp_path), tmp_path, "monitor", expires_in_s=-60)
    result = run_trizone("certs", "show", "--dir", tmp_path)
    assert (result.code, "monitor/tls.crt expired on" in result.out) == (1, True)
    assert run_trizone("certs", "create", "--dir", tmp_path).code == 0
    assert run_trizone("certs", "show", "--dir", tmp_path).code == 0


def test_private_link_client_certificate_is_issued_by_a_separate_ca(tmp_path: Path) -> None:
    assert run_trizone("certs", "client", "acme", "billing", "--dir", new_directory(tmp_path)).code == 0
    home, link_authority = tmp_path / "links/acme/clients/billing", certificate_at(tmp_path / "links/acme/ca.pem")
    certificate_at(home / "tls.crt").verify_directly_issued_by(link_authority)
    assert link_authority not in x509.load_pem_x509_certificates((tmp_path / "ca.pem").read_bytes())
    assert (home / "ca.crt").read_bytes() == (tmp_path / "ca.pem").read_bytes()
    assert shown(tmp_path)["links/acme/clients/billing"]["role"] == ""


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("create", "--router-host", "https://db"), 2, "neither a DNS name nor an IP address"),
        (("client", "acme", "../x"), 2, "invalid name"),
        (("renew",), 1, "there are no certificates"),
        (("show",), 1, "there are no certificates"),
    ],
)
def test_invalid_certs_command_writes_no_files(
    tmp_path: Path, arguments: tuple[str, ...], code: int, message: str
) -> None:
    result = run_trizone("certs", *arguments, "--dir", tmp_path)
    assert (result.code, message in result.err, contents(tmp_path)) == (code, True, {})


def test_disk_full_error_suggests_freeing_disk_space(tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="No space left") as caught, _changing(tmp_path):
        raise OSError(errno.ENOSPC, "No space left on device")
    assert caught.value.hint == "free some disk space, then try again"
