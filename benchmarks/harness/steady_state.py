"""Brings a freshly loaded database into the state that it has after a long time under load.

A new Trizone node may still hold all of a small table in its memtable, where a get takes half as long as it does once
there are table files.
"""

from benchmarks.harness.cluster import Target
from benchmarks.load.generators import CpuMeter, Generator, Load
from benchmarks.load.requests import OPERATIONS
from local.base.errors import CommandError
from local.base.signals import StopRequests

CONNECTIONS = 64
# The generators run for a time, not for a number of requests.
STEP_S = 2.0


def overwrite(
    target: Target, generator: Generator, stops: StopRequests, *, puts: int, items: int, dialect: str = "dynamodb"
) -> None:
    """Send at least `puts` puts to the loaded items. Raises CommandError if a put fails or none is acknowledged."""
    load = Load(target.host, target.port, OPERATIONS["put"], CONNECTIONS, items, STEP_S, dialect=dialect)
    acknowledged = 0
    while acknowledged < puts:
        step = generator.run(load, CpuMeter({}), stops)
        if step.errors or not step.operations:
            reason = step.first_error or f"no response within {STEP_S:g} s"
            raise CommandError(f"overwriting stopped after {acknowledged:,} of {puts:,} puts: {reason}")
        acknowledged += step.operations
