"""Keeps the secret values of settings and function definitions out of a secure cluster's data directory.

The files there have HIDDEN in their place, and the values are in the secrets directory (runtime.secrets_record).
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Final

from runtime.secret_files import DiskSecretFile
from runtime.secrets_record import tokens_directory
from topology.settings.cluster import ClusterSettings
from topology.settings.functions import FunctionSettings

HIDDEN: Final = "kept-in-the-secrets-directory"
_FILE: Final = "settings.json"
_SECRET_KEYS: Final = {"regions": "token"} | dict.fromkeys(("kinesis", "s3", "kms"), "secret_access_key")


def hidden[S: (ClusterSettings, FunctionSettings)](settings: S, data: Path) -> S:
    """Store the secret values, and return what to write to the data directory `data`. Raises OSError."""
    if (directory := tokens_directory(data)) is None:
        return settings
    if values := {name: value for name, value in secret_values(settings).items() if value != HIDDEN}:
        DiskSecretFile(directory / _FILE).update(lambda text: json.dumps(json.loads(text or "{}") | values))
    return _changed(settings, lambda _name, _value: HIDDEN)


def revealed[S: (ClusterSettings, FunctionSettings)](settings: S, data: Path) -> S:
    """Return the settings from the data directory `data` with their secret values, unless lost. Raises OSError."""
    if HIDDEN not in secret_values(settings).values() or (directory := tokens_directory(data)) is None:
        return settings
    stored = json.loads(DiskSecretFile(directory / _FILE).read() or "{}")
    return _changed(settings, lambda name, value: stored.get(name, value) if value == HIDDEN else value)


def secret_values[S: (ClusterSettings, FunctionSettings)](settings: S) -> dict[str, str]:
    """Return the secret values by the name of their setting."""
    found: dict[str, str] = {}
    _changed(settings, found.setdefault)
    return found


def _changed[S: (ClusterSettings, FunctionSettings)](settings: S, change: Callable[[str, str], str]) -> S:
    if isinstance(settings, FunctionSettings):
        env = {key: change(f"functions.{settings.name}.env.{key}", value) for key, value in settings.env.items()}
        return settings.model_copy(update={"env": env})
    update: dict[str, object] = {"functions": tuple(_changed(function, change) for function in settings.functions)}
    for name, key in _SECRET_KEYS.items():
        section = getattr(settings, name)
        if (value := getattr(section, key)) not in ("", "local"):
            update[name] = section.model_copy(update={key: change(f"{name}.{key}", value)})
    return settings.model_copy(update=update)
