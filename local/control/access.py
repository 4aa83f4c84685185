"""The URL and the authentication of a temporary cluster's control API."""

import hmac
from pathlib import Path
from typing import Final
from urllib.parse import quote

from local.data_dir.folder import ClusterFolder
from local.security.credentials import credentials_of, read_accounts

URL_VARIABLE: Final = "TRIZONE_CONTROL_URL"
_TOKEN_USER: Final = "root"


def control_directory(folder: ClusterFolder) -> Path:
    """The directory with the API's address, its process id and log, and uploaded seeds."""
    assert folder.temporary_directory is not None, "only a temporary cluster has a control API"
    return folder.temporary_directory / "control"


def control_address(folder: ClusterFolder) -> str:
    """The URL without credentials. Empty if the cluster has no control API."""
    try:
        return (control_directory(folder) / "address").read_text() if folder.is_temporary else ""
    except FileNotFoundError:
        return ""


def control_variables(folder: ClusterFolder) -> dict[str, str]:
    """Return {URL_VARIABLE: URL with credentials}, or {} without a control API. Raises CommandError."""
    address = control_address(folder)
    return {URL_VARIABLE: Login(folder, is_owned=False).url(address)} if address else {}


class Login:
    """`is_owned` means that the cluster belongs to a single client, such as a test library.

    The control API then reads local files at that client's request, so it always requires a password.
    """

    def __init__(self, folder: ClusterFolder, *, is_owned: bool) -> None:
        """With `is_owned`, the cluster's only client can make it read local files, so a password is always required."""
        self._folder = (folder.regions_root or folder).first_cluster()
        self._settings = self._folder.founding_settings()
        self._takes_token = is_owned or bool(
            self._settings.security.certificates and not self._settings.security.access_file
        )

    def url(self, address: str) -> str:
        """Return `address` with the credentials added, if any are required."""
        if self._takes_token:
            user, password = _TOKEN_USER, self._folder.fault_token()
        elif self._settings.security.access_file:
            root = credentials_of(self._settings)
            user, password = root.access_key, root.secret
        else:
            return address
        return address.replace("://", f"://{quote(user, safe='')}:{quote(password, safe='')}@", 1)

    def accepts(self, user: str, password: str) -> bool:
        if self._takes_token and _is_same(password, self._folder.fault_token()):
            return True
        if not self._settings.security.access_file:
            return not self._takes_token
        key = read_accounts(self._settings).keys.get(user)
        return key is not None and key.principal.is_root and _is_same(password, key.secret)


def _is_same(given: str, secret: str) -> bool:
    return hmac.compare_digest(given.encode(), secret.encode())
