"""Finds and reads the settings file that a command is given, and reports its problems as usage errors."""

from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, option, shortest
from local.settings.security import with_absolute_paths
from runtime.files import read_limited
from services.archive.locations import with_absolute_folders
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import SettingsError, load_settings

DEFAULT_CONFIG = Path("cluster.yaml")
# The default settings file, next to `local/` both in the repository and in an installation (scripts.wheel_hook).
SHIPPED_CONFIG = Path(__file__).parents[2] / "cluster.yaml"


def read_settings(path: Path, *, is_resolved: bool = False) -> ClusterSettings:
    """Load a settings file. Raises a usage CommandError if it is unreadable or invalid, listing all its problems."""
    try:
        data = read_limited(path)
    except FileNotFoundError:
        raise CommandError(
            f"settings file {path} not found",
            hint=f"specify one with --config, or run `{TRIZONE} init` to create cluster.yaml",
            exit_code=EXIT_USAGE,
        ) from None
    except OSError as error:
        raise CommandError(
            f"cannot read {path}: {error}", hint="specify another file with --config", exit_code=EXIT_USAGE
        ) from error
    try:
        settings, base = load_settings(data, str(path), is_resolved=is_resolved), path.parent.resolve()
        return with_absolute_paths(with_absolute_folders(settings, base), base)
    except SettingsError as error:
        raise CommandError(str(error), hint="fix the errors listed above", exit_code=EXIT_USAGE) from error


def config_option(config: Path) -> str:
    """Return the `--config` option that selects this settings file, or "" for the default file."""
    config = config.resolve()
    return "" if config == DEFAULT_CONFIG.resolve() else option("--config", shortest(config))


def settings_to_start(config: Path) -> ClusterSettings:
    """Load `config`, or the built-in settings if the default cluster.yaml does not exist. Raises CommandError."""
    return read_settings(SHIPPED_CONFIG if config == DEFAULT_CONFIG and not config.exists() else config)
