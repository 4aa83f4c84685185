"""Starts a temporary cluster for the duration of a `with` block.

Invariant: however this process ends, no process or file of the cluster is left, unless it was started with `detach`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from local.base.errors import CommandError
from local.base.invocation import TRIZONE
from local.data_dir import temporary
from local.data_dir.folder import ClusterFolder
from local.forking.client import ForkServer
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.start.options import StartOptions
from local.start.plans import plan_for
from local.start.running import Running, running
from local.supervision.supervisor import Echo
from local.temporary.janitor import janitor
from local.temporary.settings import for_tests


@contextmanager
def temporary_cluster(
    options: StartOptions, echo: Echo, subcommand: str = "up --temporary", forks: ForkServer | None = None
) -> Iterator[Running]:
    """Run a temporary cluster during the block. Call it from the main thread. Raises the errors of `running`.

    Startup is fastest if no other thread exists yet. `subcommand` is the command that hints suggest running again, and
    `forks` is passed to `running`.
    """
    directory = temporary.new_path()
    settings = read_settings(options.config or SHIPPED_CONFIG)
    template = for_tests(settings, directory, is_users_file=options.config is not None, adds_dax=bool(options.dax))
    root = ClusterFolder(directory / "data")
    plan = plan_for(root, options, template)
    plan = replace(plan, commands=replace(plan.commands, up=f"{TRIZONE} {subcommand}"))
    temporary.remove_abandoned(directory.parent)
    try:
        with janitor(directory), temporary.create(directory), running(root, plan, options, echo, forks) as cluster:
            yield cluster
            if options.detach:
                temporary.detach(directory)
    except CommandError as error:
        # The hint would name a log or a data directory that has just been deleted.
        if directory.name in error.hint:
            error.hint = f"check the free space in {directory.parent} (TMPDIR) and the errors above, then try again"
        raise
