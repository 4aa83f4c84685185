"""The root key, which encrypts all other keys: those of the nodes' stores, of the archive and of the built-in KMS.

Its file has one version per line, oldest first, each 32 bytes in base64. Rotation appends a line. Invariant: a version
is never changed or removed, and the file is only created on request, so a missing key is reported instead of replaced.
"""

import base64
import errno
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from runtime import ciphers, volumes
from runtime.logs import get_logger
from runtime.secret_files import DiskSecretFile, SecretFile

VARIABLE: Final = "TRIZONE_ROOT_KEY_FILE"
# The path of the second copy. The supervisor and the container images set it.
COPY_VARIABLE: Final = "TRIZONE_ROOT_KEY_COPY"
_ID_BYTES: Final = 8
_HEADER: Final = "# Trizone root key. Encrypted tables and backups cannot be read without it. Keep every line.\n"

log = get_logger()


class RootKeyUnavailable(Exception):
    """The root key is missing, unreadable or not the one that is needed. The message names the file and the cause."""


def root_key_path(configured: str = "") -> Path:
    """Return the path from `security.root_key_file`, or else from the environment, or else the user's default."""
    if given := configured or os.environ.get(VARIABLE):
        return Path(os.path.expanduser(given)).absolute()
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "trizone", "root.key")


def open_root_key(configured: str = "") -> RootKey:
    """Return this process's root key. A key at a `configured` path has no second copy."""
    kind = volumes.VolumeSecretFile if os.environ.get(volumes.VARIABLE) else DiskSecretFile
    file, copy = kind(root_key_path(configured)), os.environ.get(COPY_VARIABLE)
    if configured or not copy:
        return RootKey(file)
    root_key = RootKey(TwoCopies(file, kind(Path(copy)), repairs=True))
    if kind is volumes.VolumeSecretFile:
        # In containers, only routers can repair the copies, and they may not need the key for a long time.
        with suppress(RootKeyUnavailable):
            root_key.versions()
    return root_key


def is_generated(text: str) -> bool:
    """Whether Trizone created this root key file, and not the user."""
    return _HEADER.strip() in text


def _decode(line: str) -> bytes | None:
    with suppress(ValueError):
        if len(key := base64.b64decode(line, validate=True)) == ciphers.KEY_BYTES:
            return key
    return None


def merged(text: str | None, other: str | None) -> str:
    """Add the versions that only `other` has to `text`, and turn damaged lines into comments."""
    lines = [line.strip() for line in (text or "").splitlines()]
    own, others = _key_lines(text), _key_lines(other)
    added = [line for line in others if line not in own]
    kept = [line if _decode(line) or line[0] == "#" else f"# damaged: {line}" for line in lines if line]
    # The last version is the one that new clusters use, so it changes only if `other` was rotated beyond it.
    ordered = (*kept, *added) if own and own[-1] in others[:-1] else (*added, *kept)
    return _HEADER + "".join(f"{line}\n" for line in ordered if line != _HEADER.strip())


def _key_lines(text: str | None) -> list[str]:
    return [line for line in map(str.strip, (text or "").splitlines()) if _decode(line)]


class TwoCopies:
    """A root key file with a second copy. Reading returns the versions of both, and `repairs` writes them to both.

    A file that the user supplied is neither copied nor repaired.
    """

    def __init__(self, first: DiskSecretFile, second: DiskSecretFile, *, repairs: bool) -> None:
        self.name = first.name
        self._first = first
        self._second = second
        self._repairs = repairs
        self._has_warned = False

    def read(self) -> str | None:
        first = second = None
        with suppress(OSError):
            second = self._second.read()
        try:
            first = self._first.read()
        except OSError:
            if not _key_lines(second):
                raise
        if self._repairs and (is_generated(first or "") if _key_lines(first) else _key_lines(second)):
            self._repair(self._second, second, first)
            self._repair(self._first, first, second)
        return merged(first, second) if _key_lines(second) else first

    def _repair(self, file: DiskSecretFile, text: str | None, other: str | None) -> None:
        if not _key_lines(other) or merged(text, other) == text:
            return
        try:
            if file is self._second:
                type(file)(file.path.with_name(".gitignore")).update(lambda rules: rules or "*\n")
            file.update(lambda current: merged(current, other))
        except OSError as error:
            # A node's volumes are read-only, and Kubernetes has no volume for the copy.
            if error.errno != errno.EROFS and not self._has_warned:
                self._has_warned = True
                log.warning("root_key_not_copied", path=file.name, reason=error.strerror)

    def update(self, change: Callable[[str | None], str]) -> None:
        """Change the first file. RootKey reads afterwards, which copies a new version before it is used."""
        self._first.update(change)


def version_of(wrapped: bytes) -> str:
    """Return the id of the root key version that wrapped a key."""
    return wrapped[:_ID_BYTES].hex()


class RootKey:
    """The root key, reread from its file when an unknown version is needed. All methods raise RootKeyUnavailable."""

    def __init__(self, file: SecretFile, random_bytes: ciphers.RandomBytes = os.urandom) -> None:
        self.file = file
        self.random_bytes = random_bytes
        self._versions: dict[str, bytes] = {}

    def versions(self) -> list[str]:
        """Read the file and return the ids of its versions, oldest first."""
        try:
            text = self.file.read()
        except OSError as error:
            raise RootKeyUnavailable(f"cannot read the root key {self.file.name}: {error.strerror}") from error
        if text is None:
            raise RootKeyUnavailable(f"the root key {self.file.name} does not exist")
        found = self._parse(text)
        self._versions = self._versions | found
        return list(found)

    def _parse(self, text: str) -> dict[str, bytes]:
        found: dict[str, bytes] = {}
        for number, line in enumerate(map(str.strip, text.splitlines()), start=1):
            if not line or line.startswith("#"):
                continue
            if (key := _decode(line)) is None:
                raise RootKeyUnavailable(
                    f"line {number} of the root key {self.file.name} is not {ciphers.KEY_BYTES} bytes in base64"
                )
            found[ciphers.derive_key(key, b"id")[:_ID_BYTES].hex()] = key
        if not found:
            raise RootKeyUnavailable(f"the root key {self.file.name} is empty")
        return found

    def create(self) -> str:
        """Create the file unless it exists. Returns the id of its newest version."""
        try:
            return self.versions()[-1]
        except RootKeyUnavailable:
            self._update(appends=False)
        return self.versions()[-1]

    def add_version(self) -> str:
        """Append a new version to the existing file, and return its id."""
        self.versions()
        self._update(appends=True)
        return self.versions()[-1]

    def _update(self, *, appends: bool) -> None:
        line = base64.b64encode(self.random_bytes(ciphers.KEY_BYTES)).decode() + "\n"

        def change(text: str | None) -> str:
            if text is None:
                return _HEADER + line
            return f"{text.rstrip()}\n{line}" if appends else text

        try:
            self.file.update(change)
        except OSError as error:
            raise RootKeyUnavailable(f"cannot write the root key {self.file.name}: {error.strerror}") from error

    def derive(self, version: str, purpose: bytes) -> bytes:
        """Derive a key for one purpose. Every process that has this version derives the same key."""
        if version not in self._versions and version not in self.versions():
            raise RootKeyUnavailable(
                f"the root key {self.file.name} is not the one that the data was encrypted with: "
                f"it lacks version {version}"
            )
        return ciphers.derive_key(self._versions[version], b"derive " + purpose)

    def wrap(self, version: str, key: bytes, context: bytes) -> bytes:
        """Encrypt a key. `context` identifies what the key is for, and is needed to unwrap it."""
        return bytes.fromhex(version) + ciphers.encrypt(self.derive(version, b"wrap"), key, context, self.random_bytes)

    def unwrap(self, wrapped: bytes, context: bytes) -> bytes:
        """Decrypt a key that `wrap` encrypted. Raises ciphers.NotAuthentic if it was altered or `context` differs."""
        return ciphers.decrypt(self.derive(version_of(wrapped), b"wrap"), wrapped[_ID_BYTES:], context)
