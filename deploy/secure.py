"""`trizone init` for a secure cluster in containers: `python -m deploy.secure --config FILE [--issue]`.

Run by secure.yaml and kubernetes/secure. It adds the `security` section to the ordinary settings, so that open and
secure clusters share one cluster.yaml. Invariant: without --issue, it neither reads nor creates a secret.
"""

import argparse
import os
import stat
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import yaml

from deploy.dax import initialize, with_cache_nodes
from local.base.errors import CommandError
from local.security.certificates import Issuing, ensure_certificates
from local.settings.config_file import read_settings
from wire.tls import KEY_FILE
from wire.tls_roles import MONITOR, NODE, ROUTER

DIRECTORY: Final = Path("/var/lib/trizone-security")


def with_security(text: bytes, directory: Path) -> bytes:
    """Return the settings file `text` with the changes that `trizone up --secure` would make."""
    document = yaml.safe_load(text)
    document["security"] = (document.get("security") or {}) | {
        "encryption": "all",
        "access_file": str(directory / "access" / "access.yaml"),
        "certificates": str(directory / "certificates"),
    }
    return yaml.safe_dump(document, encoding="utf-8")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m deploy.secure", description="Prepare a secure cluster's settings.")
    parser.add_argument("--config", type=Path, required=True, help="settings file")
    parser.add_argument("--directory", type=Path, default=DIRECTORY, help="where the secrets are mounted")
    parser.add_argument("--issue", action="store_true", help="create missing secrets, and renew certificates")
    parser.add_argument("--hosts", default="", help="additional names of the routers, separated by spaces")
    return parser


def main(arguments: Sequence[str]) -> int:
    options = _parser().parse_args(arguments)
    certificates = options.directory / "certificates"
    try:
        settings = read_settings(options.config)
        if options.issue:
            # The host names of nodes that are added by scaling are not known in advance.
            hosts = {NODE: ["*"], ROUTER: options.hosts.split()}
            ensure_certificates(settings, certificates, Issuing(hosts=hosts))
            # Prometheus runs as another user, and is added to this user's group.
            (certificates / MONITOR / KEY_FILE).chmod(stat.S_IRUSR | stat.S_IWUSR | stat.S_IRGRP)
        text = with_security(with_cache_nodes(options.config.read_bytes(), os.environ), options.directory)
        return initialize(text, *(["--secure"] if options.issue else []))
    except (CommandError, OSError) as error:
        raise SystemExit(str(error)) from error


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
