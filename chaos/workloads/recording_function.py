"""The function of the workload `everything`. It is copied into the cluster's folder, and a worker runs it there."""

import json
import random
from pathlib import Path
from typing import Any

CALLS_FILE = "calls.jsonl"
FAILURE_PROBABILITY = 0.05


def handler(event: dict[str, Any], _context: object) -> None:
    """Append the event's records to a file in this directory, or fail at random so that the trigger must retry."""
    if random.SystemRandom().random() < FAILURE_PROBABILITY:
        raise RuntimeError("intentional random failure, to test retries")
    # Append in one write, because processes share the file. The newline ends any line that a killed writer left.
    with Path(__file__).with_name(CALLS_FILE).open("ab", buffering=0) as file:
        file.write(b"\n" + json.dumps(event["Records"]).encode())
