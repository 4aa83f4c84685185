"""The keys of one store. They are kept in the file `keys` in its directory, wrapped by the root key.

They are loaded before the store is opened, so that a missing or wrong root key changes nothing. Invariant: a key is
durable in the file before it encrypts any value, and stays there until no value needs it.
"""

import base64
from pathlib import Path
from typing import Final

import orjson

from node.storage.errors import StoreDamaged, StoreError
from runtime.ciphers import KEY_BYTES, NotAuthentic
from runtime.root_key import RootKey, RootKeyUnavailable, version_of
from runtime.secret_files import DiskSecretFile, SecretFile

FILE_NAME: Final = "keys"
_CONTEXT: Final = b"store keys"
_IDS: Final = 256


class StoreKeys:
    """A store's data keys. Empty until encryption starts. Methods raise RootKeyUnavailable or StoreError."""

    def __init__(self, file: SecretFile, root_key: RootKey) -> None:
        """Load the key file. Raises StoreDamaged if it was altered."""
        self.file = file
        self.root_key = root_key
        # The keys by id, oldest first. New values are encrypted with the last one.
        self.keys: dict[int, bytes] = {}
        # The version of the root key that wraps `keys`.
        self.version = ""
        # The root key version that the cluster uses or is about to use, if known. It wraps the first data key.
        self.confirmed_version = ""
        try:
            text = file.read()
        except OSError as error:
            raise StoreError(f"cannot read {file.name}: {error.strerror}") from error
        if text is not None:
            self._load(text)

    def _load(self, text: str) -> None:
        try:
            stored = orjson.loads(text)
            wrapped, path = base64.b64decode(stored["keys"], validate=True), stored["root_key_file"]
            plain = self.root_key.unwrap(wrapped, _CONTEXT)
        except RootKeyUnavailable as error:
            moved = "" if path == self.root_key.file.name else f" (it was {path} when the data was encrypted)"
            raise RootKeyUnavailable(
                f"{error}{moved}; restore the file, or set security.root_key_file to its location"
            ) from error
        except (ValueError, KeyError, TypeError, NotAuthentic) as error:
            raise StoreDamaged(f"the key file {self.file.name} was altered") from error
        self.version = version_of(wrapped)
        self.keys = {plain[at]: plain[at + 1 : at + 1 + KEY_BYTES] for at in range(0, len(plain), 1 + KEY_BYTES)}

    def add(self, version: str = "") -> None:
        """Add a data key for new values, and wrap all data keys with `version` of the root key."""
        version = version or self.confirmed_version or self.root_key.versions()[-1]
        key_id = (next(reversed(self.keys), 0) + 1) % _IDS
        assert key_id not in self.keys, "old keys are retired before another one is added"
        self._save(self.keys | {key_id: self.root_key.random_bytes(KEY_BYTES)}, version)

    def retire_old(self) -> None:
        """Discard all keys but the newest. The caller must ensure that no durable value still needs them."""
        self._save(dict([next(reversed(self.keys.items()))]), self.version)

    def _save(self, keys: dict[int, bytes], version: str) -> None:
        wrapped = self.root_key.wrap(version, b"".join(bytes([one]) + key for one, key in keys.items()), _CONTEXT)
        stored = {"root_key_file": self.root_key.file.name, "keys": base64.b64encode(wrapped).decode()}
        try:
            self.file.update(lambda _: orjson.dumps(stored).decode() + "\n")
        except OSError as error:
            raise StoreError(f"cannot write {self.file.name}: {error.strerror}") from error
        self.keys, self.version = keys, version


def keys_in(folder: Path, root_key: RootKey) -> StoreKeys:
    return StoreKeys(DiskSecretFile(folder / FILE_NAME, is_limited=False), root_key)


def check_store_keys(folder: Path, root_key: RootKey) -> None:
    """Raise RootKeyUnavailable if the store in `folder` is encrypted and cannot be opened with this root key."""
    try:
        keys_in(folder, root_key)
    except StoreError:
        return  # the node handles a damaged store when it starts
