"""Resolves the options of `trizone load` into a workload, endpoints and credentials.

Every invalid option raises a CommandError whose hint explains how to correct it.
"""

from pathlib import Path
from typing import Any

from load import result as results
from load import saved, workload
from load.drivers.base import OPEN, Access
from load.drivers.http import address_of
from load.result import LoadResult
from load.workload import Keys, Workload, WorkloadError
from local.base.errors import EXIT_USAGE, CommandError, unknown_choice
from local.base.invocation import TRIZONE
from local.data_dir.folder import ClusterFolder
from local.security.credentials import ca_file_of, required_credentials
from testbed.reports.results import ResultUnreadable


def workload_of(what: str) -> Workload:
    """Load a built-in workload by name, or a workload file by path. Raises CommandError (usage)."""
    path = Path(what) if what.endswith((".yaml", ".yml")) or "/" in what else workload.FOLDER / f"{what}.yaml"
    try:
        return workload.load_file(path)
    except FileNotFoundError:
        raise unknown_choice(f"workload {what!r} not found", what, workload.names()) from None
    except OSError as error:
        hint = "pass the name of a built-in workload or the path of a YAML file"
        raise CommandError(f"{path}: {error.strerror}", hint=hint, exit_code=EXIT_USAGE) from error
    except WorkloadError as error:
        raise CommandError(str(error), hint="fix the errors listed above", exit_code=EXIT_USAGE) from error


def result_of(path: Path) -> LoadResult:
    """Load a result from a file or from a run's folder. Raises CommandError (usage)."""
    file = path / saved.RESULT if path.is_dir() else path
    try:
        return results.load(file)
    except FileNotFoundError:
        hint = f"`{TRIZONE} load run` prints the path of its results when it finishes"
        raise CommandError(f"result file {file} not found", hint=hint, exit_code=EXIT_USAGE) from None
    except OSError as error:
        hint = f"pass the path of a run's {saved.RESULT}"
        raise CommandError(f"{file}: {error.strerror}", hint=hint, exit_code=EXIT_USAGE) from error
    except ResultUnreadable as error:
        hint = f"pass the path of a run's {saved.RESULT}"
        raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error


def with_overrides(
    found: Workload,
    records: int | None,
    keys: str | None,
    hot_items: list[float] | None,
    consistent: bool,
    hot_share: float | None = None,
) -> Workload:
    """Return a copy of the workload with the command-line overrides applied. Raises CommandError (usage)."""
    changes: dict[str, Any] = {}
    if records is not None:
        changes["records"] = records
    if consistent:
        changes["consistent"] = 1.0
    if keys is not None:
        known = Keys.model_json_schema()["properties"]["distribution"]["enum"]
        if keys not in known:
            raise unknown_choice(f"invalid --keys {keys!r}", keys, known)
        steps = found.keys.hot_items_steps if keys == "hotspot" else ()
        changes["keys"] = found.keys.model_copy(update={"distribution": keys, "hot_items_steps": steps})
    if hot_items:
        of_keys = changes.get("keys", found.keys)
        if of_keys.distribution != "hotspot":
            reason = f"--hot-items requires the hotspot key distribution, not {of_keys.distribution}"
            raise CommandError(reason, hint="add --keys hotspot", exit_code=EXIT_USAGE)
        changes["keys"] = of_keys.model_copy(update={"hot_items": hot_items[0], "hot_items_steps": tuple(hot_items)})
    if hot_share is not None:
        of_keys = changes.get("keys", found.keys)
        if of_keys.distribution not in ("hotkey", "hotspot"):
            reason = f"--hot-share requires the hotkey or hotspot key distribution, not {of_keys.distribution}"
            raise CommandError(reason, hint="add --keys hotkey", exit_code=EXIT_USAGE)
        changes["keys"] = of_keys.model_copy(update={"hot_operations": hot_share})
    if found.has_accounts and changes.get("records", found.records) < 2:
        raise CommandError(
            "transfers require at least two items", hint="set --records to 2 or more", exit_code=EXIT_USAGE
        )
    return found.model_copy(update=changes)


def endpoints_of(given: list[str] | None, data: Path, via: str) -> tuple[str, ...]:
    """Validate and return the given endpoints or, by default, those of all routers of the cluster in `data`."""
    for url in given or ():
        try:
            if via == "http":
                address_of(url)
            elif "/" in url or ":" not in url:
                raise ValueError(f"invalid SDK address {url!r}; expected HOST:PORT")
        except ValueError as error:
            hint = "--via http takes a URL such as http://127.0.0.1:8000; --via sdk an address such as 127.0.0.1:8100"
            raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error
    if given:
        return tuple(given)
    settings = ClusterFolder(data).settings()
    if via == "http":
        return tuple(settings.endpoint_of(router) for router in settings.routers)
    addresses = tuple(address for router in settings.routers if (address := router.grpc_address))
    if not addresses:
        hint = "use --via http, or set grpc_port for the routers in cluster.yaml"
        raise CommandError("no router in this cluster has a gRPC endpoint for the SDK", hint=hint)
    return addresses


def access_of(given: list[str] | None, data: Path, *, sign: bool) -> Access:
    """Return the credentials and CA file of the cluster in `data`, or OPEN if the user has `given` endpoints."""
    if given:
        return OPEN
    settings = ClusterFolder(data).settings()
    credentials = None if sign else required_credentials(settings)
    return Access(credentials, str(ca_file_of(settings) or ""))
