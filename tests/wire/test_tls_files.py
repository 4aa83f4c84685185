"""Roles in certificates, the checks of certificate files, and their reload."""

import shutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from certificate_files import authority_in, issue, new_directory
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from local.security.authority import certificate_text, key_text, new_key
from topology.settings.certificates import command_certificates
from wire.tls import CertificateProblem, Certificates, role_of
from wire.tls_roles import ROLES, method_refusal

pytestmark = pytest.mark.unit


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return new_directory(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def directory(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path / "own")


@pytest.mark.parametrize(
    ("uris", "units", "role"),
    [
        (["trizone://shop/node"], [], "node"),
        (["spiffe://shop/x", "trizone://shop/router/r1"], ["Databases"], "router"),
        ([], ["trizone-monitor"], "monitor"),
        (["trizone://shop/node"], ["trizone-node"], "node"),
        (["trizone://shop/node"], ["trizone-operator"], ""),
        (["trizone://shop/node", "trizone://shop/router"], [], ""),
        (["trizone://shop/admin"], [], ""),
        (["trizone://node", "https://trizone://shop/node"], ["node", "trizone-nodes"], ""),
    ],
)
def test_certificate_with_unknown_or_conflicting_roles_gets_no_role(
    uris: list[str], units: list[str], role: str
) -> None:
    certificate = {
        "subject": tuple((("organizationalUnitName", unit),) for unit in units),
        "subjectAltName": (("DNS", "trizone://shop/operator"), *(("URI", uri) for uri in uris)),
    }
    assert role_of(certificate) == role


def test_rpc_method_missing_from_the_allowlist_is_refused_for_every_role() -> None:
    assert {method_refusal("/trizone.v1.Admin/New", role) for role in (*ROLES, "")} == {
        "no role may call /trizone.v1.Admin/New"
    }


def protect_key(home: Path) -> None:
    password = serialization.BestAvailableEncryption(b"password")
    key = new_key().private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, password)
    (home / "node/tls.key").write_bytes(key)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda home: (home / "node/tls.crt").unlink(), r"certificate \S+node/tls.crt does not exist"),
        (lambda home: (home / "node/tls.key").unlink(), r"private key \S+node/tls.key does not exist"),
        (lambda home: (home / "node/tls.crt").write_text("x"), "tls.crt is not a certificate in PEM format"),
        (lambda home: (home / "node/tls.key").write_text(""), "tls.key is not a private key in PEM format"),
        (lambda home: (home / "ca.pem").write_text(""), "ca.pem is not a list of certificates"),
        (lambda home: (home / "node/tls.key").write_text(key_text(new_key())), "does not match the certificate"),
        (protect_key, "is protected by a password"),
        (lambda home: issue(home, home, "node", expires_in_s=-60), r"tls.crt expired on \d{4}-"),
        (lambda home: issue(new_directory(home / "other"), home, "node"), r"is not trusted by \S+ca.pem"),
        (lambda home: issue(home, home, "node", hosts=()), "needs the extended key usage serverAuth and clientAuth"),
        (lambda home: issue(home, home, "node", hosts=("n1",)), "is not valid for 127.0.0.1; it lists n1"),
        (
            lambda home: shutil.copytree(home / "router", home / "node", dirs_exist_ok=True),
            "has the role router; expected node",
        ),
    ],
)
def test_unusable_certificate_files_are_refused_with_the_cause(
    directory: Path, damage: Callable[[Path], object], message: str
) -> None:
    Certificates(directory, "node").check("127.0.0.1")
    damage(directory)
    with pytest.raises(CertificateProblem, match=message):
        Certificates(directory, "node").check("127.0.0.1")


def test_externally_issued_certificate_may_give_the_role_in_its_subject(directory: Path) -> None:
    authority, key, now = authority_in(directory), new_key(), datetime.now(UTC)
    subject = x509.Name.from_rfc4514_string("CN=n1,OU=trizone-node")
    builder = x509.CertificateBuilder(
        authority.certificate.subject, subject, key.public_key(), 1, now - timedelta(days=1), now + timedelta(days=1)
    ).add_extension(x509.SubjectAlternativeName([x509.DNSName("*.nodes.example")]), critical=False)
    (directory / "node/tls.crt").write_text(certificate_text(builder.sign(authority.key, hashes.SHA256())))
    (directory / "node/tls.key").write_text(key_text(key))
    Certificates(directory, "node").check("n1.nodes.example")


def test_process_needs_only_the_certificate_directory_of_its_role(directory: Path, tmp_path: Path) -> None:
    shutil.copytree(directory / "node", tmp_path / "mounted/node")
    Certificates(tmp_path / "mounted", "node", "n7").check("localhost")
    found = [command_certificates(path) for path in (directory, tmp_path / "mounted", tmp_path / "missing")]
    assert [certificates and certificates.role for certificates in found] == ["operator", "node", "operator"]


def test_per_process_certificate_directory_takes_precedence_over_the_per_role_one(directory: Path) -> None:
    (directory / "node-n2").mkdir()
    assert [Certificates(directory, "node", name).cert_file.parent.name for name in ("n1", "n2")] == ["node", "node-n2"]


def test_renewed_key_and_certificate_are_loaded_only_once_they_match(directory: Path, tmp_path: Path) -> None:
    certificates, renewed = Certificates(directory, "node"), issue(directory, tmp_path / "renewed", "node")
    tls = certificates.server("h2", "required")
    before = tls.context(), certificates.client_context("h2")
    shutil.copy(renewed.key_file, certificates.key_file)
    assert (tls.context(), certificates.client_context("h2")) == before
    assert "does not match" in tls.problem
    shutil.copy(renewed.cert_file, certificates.cert_file)
    assert not {tls.context(), certificates.client_context("h2")} & set(before)
    assert not tls.problem
