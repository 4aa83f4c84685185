"""The chart's hook before an installation or upgrade: `python -m deploy.kube.prepare --config FILE`.

It rejects settings that the pods could not start with, and creates the missing Secrets. The chart's templates do not
generate secrets, because tools that render a chart offline would replace the root key at every upgrade.

Invariant: an existing root key, access file or certificate authority is never changed.
"""

import argparse
import sys
import tempfile
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

from access.accounts import new_access_file
from deploy.kube.api import Api, ApiError
from local.base.errors import CommandError
from local.security.certificates import AUTHORITY, Issuing, ensure_certificates
from local.settings.config_file import read_settings
from local.settings.resolve import differences
from runtime.root_key import RootKey
from runtime.secret_files import DiskSecretFile
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import SettingsError, load_settings
from wire.tls import CA_FILE, ROLE_CA_FILE, CertificateProblem, Certificates
from wire.tls_roles import NODE, OPERATOR, ROLES, ROUTER

# Certificates are renewed only by an upgrade, which may be rare.
LIFETIME: Final = timedelta(days=5 * 365)
SECURE_ANNOTATION: Final = "trizone.org/secure"


def check_change(api: Api, settings: ClusterSettings, *, is_secure: bool) -> None:
    """Raise CommandError if the running cluster cannot be rolled to these settings."""
    installed = api.find("configmaps/trizone")
    if installed is None:
        return
    before = load_settings(installed["data"]["cluster.yaml"], "the installed cluster.yaml")
    if changes := differences(before, settings):
        hint = "restore their values or, if the installed ones are wrong, uninstall the chart and install it again"
        raise CommandError(f"these settings cannot be changed: {'; '.join(changes)}", hint=hint)
    if is_secure != (installed["metadata"].get("annotations", {}).get(SECURE_ANNOTATION) == "true"):
        raise CommandError(
            "an upgrade cannot change security.enabled, because pods with and without TLS cannot communicate",
            hint="to enable it, run `helm uninstall`, which keeps the data, and install the chart again",
        )
    # A new Secret would overwrite the copies in the running pods, which may be the last ones.
    for name in ("trizone-root-key", "trizone-access") if is_secure else ("trizone-root-key",):
        if api.find(f"secrets/{name}") is None:
            hint = "restore it from your copy, or from a router's pod that still has it mounted"
            raise CommandError(f"the Secret {name} has been deleted", hint=hint)


class Secrets:
    """The Secrets named `trizone-NAME`, as they were when they were first read."""

    def __init__(self, api: Api, names: Sequence[str]) -> None:
        self._api = api
        self._found = {name: secret for name in names if (secret := api.find(f"secrets/trizone-{name}"))}

    def __contains__(self, name: str) -> bool:
        return name in self._found

    def files(self, name: str) -> dict[str, bytes]:
        return {file: b64decode(text) for file, text in self._found.get(name, {}).get("data", {}).items()}

    def store(self, name: str, files: Mapping[str, bytes]) -> None:
        """Create or update a Secret. Raises ApiError if another program has done so in the meantime."""
        data = {file: b64encode(content).decode() for file, content in files.items()}
        if name not in self:
            self._api.request("POST", "secrets", {"metadata": {"name": f"trizone-{name}"}, "data": data})
        elif files != self.files(name):
            self._api.request("PUT", f"secrets/trizone-{name}", self._found[name] | {"data": data})


def issue_certificates(
    secrets: Secrets, settings: ClusterSettings, hosts: Sequence[str], work: Path, *, has_cert_manager: bool
) -> None:
    """Create the authority and, unless cert-manager does it, issue and renew the roles' certificates.

    If the roles' Secrets exist without the authority's, they belong to the user, and are only checked.
    """
    for name in (AUTHORITY, *ROLES):
        for file, content in secrets.files(name).items():
            (work / name).mkdir(exist_ok=True)
            (work / name / file).write_bytes(content)
    if AUTHORITY not in secrets and any(role in secrets for role in ROLES):
        if has_cert_manager:
            reason = "cert-manager cannot renew the certificates, because the Secret trizone-authority does not exist"
            raise CommandError(reason, hint="set security.certManager to false")
        for role, host in ((OPERATOR, ""), (NODE, settings.nodes[0].host), *((ROUTER, host) for host in hosts)):
            Certificates(work, role).check(host)
        return
    # Keep the authorities that the user has added to the trust bundle, such as those of other regions.
    if bundle := secrets.files(ROUTER).get(ROLE_CA_FILE):
        (work / CA_FILE).write_bytes(bundle)
    ensure_certificates(settings, work, Issuing(hosts={NODE: ["*"], ROUTER: hosts}, lifetime=LIFETIME))
    for name in (AUTHORITY,) if has_cert_manager else (AUTHORITY, *ROLES):
        secrets.store(name, {path.name: path.read_bytes() for path in (work / name).iterdir()})


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m deploy.kube.prepare", description="Check the settings, and create the missing Secrets."
    )
    parser.add_argument("--config", type=Path, required=True, help="the new settings file")
    parser.add_argument("--secure", action="store_true", help="also create the access file and the certificates")
    parser.add_argument("--cert-manager", action="store_true", help="leave the roles' certificates to cert-manager")
    parser.add_argument("--host", action="append", default=[], help="a name of the routers; can be repeated")
    return parser


def main(arguments: Sequence[str], api: Api) -> None:
    options = _parser().parse_args(arguments)
    try:
        settings = read_settings(options.config)
        check_change(api, settings, is_secure=options.secure)
        secrets = Secrets(api, ("root-key", "access", AUTHORITY, *ROLES))
        with tempfile.TemporaryDirectory() as directory:
            work = Path(directory)
            if "root-key" not in secrets:
                RootKey(DiskSecretFile(work / "root.key")).create()
                secrets.store("root-key", {"root.key": (work / "root.key").read_bytes()})
            if options.secure:
                if "access" not in secrets:
                    secrets.store("access", {"access.yaml": new_access_file().encode()})
                issue_certificates(secrets, settings, options.host, work, has_cert_manager=options.cert_manager)
    except CommandError as error:
        raise SystemExit(f"error: {error}\nnext: {error.hint}") from error
    except (ApiError, CertificateProblem, SettingsError, OSError) as error:
        raise SystemExit(f"error: {error}") from error


if __name__ == "__main__":
    main(sys.argv[1:], Api())
