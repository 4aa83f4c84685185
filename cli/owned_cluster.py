"""`trizone test-cluster`: a temporary cluster that belongs to the test library that started it."""

import json
import os
import signal
import sys
import threading
from contextlib import ExitStack, suppress

import typer

from cli.start_options import (
    AccountOption,
    DurabilityOption,
    PartitionsOption,
    RegionsOption,
    TemporaryConfigOption,
    TemporaryDaxOption,
    TemporarySecureOption,
)
from local.base.errors import CommandError
from local.control.access import Login, control_address
from local.control.listening import listen
from local.control.serving import log, reply_to, serve
from local.security.credentials import ca_file_of
from local.start.options import FREE_PORT, StartOptions, joined_regions
from local.temporary.cluster import temporary_cluster


def owned_cluster(
    context: typer.Context,
    config: TemporaryConfigOption = None,
    partitions: PartitionsOption = None,
    durability: DurabilityOption = None,
    account_id: AccountOption = None,
    regions: RegionsOption = None,
    secure: TemporarySecureOption = False,
    dax: TemporaryDaxOption = False,
) -> None:
    """Run a temporary cluster for a test library, until standard input is closed.

    It prints one line of JSON with the URL of the cluster's control API. The test plugins use it.

    Example: trizone test-cluster --partitions 4
    """
    options = StartOptions(
        config=config,
        http_port=FREE_PORT,
        regions=joined_regions(regions),
        fault_injection=True,
        secure=secure or None,
        dax=dax or None,
        partitions=partitions,
        durability=durability,
        account_id=account_id,
    )
    with ExitStack() as stack:
        try:
            cluster = stack.enter_context(temporary_cluster(options, log, "test-cluster", context.obj))
            folder = cluster.folder
            listener = stack.enter_context(listen(folder, FREE_PORT))
        except (CommandError, OSError) as error:
            status, failure = reply_to(error)
            _print(failure | {"status": status.value})
            raise
        url = Login(folder, is_owned=True).url(control_address(folder))
        _print({"control_url": url, "ca_file": str(ca_file_of(folder.first_cluster().settings()) or "")})
        threading.Thread(target=_stop_at_end_of_input, daemon=True).start()
        serve(folder, cluster.clusters, cluster.stops, listener, is_owned=True)


def _print(line: dict[str, object]) -> None:
    sys.stdout.write(json.dumps(line) + "\n")
    sys.stdout.flush()


def _stop_at_end_of_input() -> None:
    with suppress(OSError):
        while os.read(0, 4096):
            pass
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
