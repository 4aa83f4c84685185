"""The credentials of a Python function on a cluster with an access file."""

from contextlib import suppress
from pathlib import Path

from access.accounts import Accounts, load_accounts
from access.sessions import role_credentials
from runtime.files import read_limited
from topology.settings.yaml_lines import InvalidFile


class FunctionRole:
    def __init__(self, access_file: Path, role: str, function_name: str) -> None:
        self.access_file = access_file
        self._role = role
        self._function_name = function_name
        self._accounts: Accounts | None = None

    def variables(self, now_ms: int, expires_ms: int) -> dict[str, str]:
        """Return environment variables with new credentials. Blocks. Raises LookupError with the reason."""
        # Like a router, keep using the last valid version of the file.
        with suppress(OSError, InvalidFile):
            self._accounts = load_accounts(read_limited(self.access_file), str(self.access_file))
        if self._accounts is None:
            raise LookupError(f"the access file {self.access_file} is unreadable or invalid")
        if self._role not in self._accounts.roles:
            raise LookupError(f"the access file has no role {self._role}")
        credentials = role_credentials(self._accounts, self._role, self._function_name, expires_ms, now_ms)
        return {
            "AWS_ACCESS_KEY_ID": credentials.access_key,
            "AWS_SECRET_ACCESS_KEY": credentials.secret,
            "AWS_SESSION_TOKEN": credentials.token,
        }
