"""The directory that `--report` names, in which a load test or a chaos run saves its results."""

from pathlib import Path

from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError


def make_report_folder(folder: Path) -> None:
    """Create the directory before the run, rather than fail after minutes of work. Raises CommandError."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_save(folder, error, exit_code=EXIT_USAGE) from error


def cannot_save(folder: Path, error: OSError, *, exit_code: int = EXIT_FAILED) -> CommandError:
    reason = f"cannot save the results in {folder}: {error.strerror}"
    return CommandError(reason, hint="choose another directory with --report DIR", exit_code=exit_code)
