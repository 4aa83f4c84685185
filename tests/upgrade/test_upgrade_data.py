"""Data in every released storage format opens whole.

Except for the oldest format, it must also give the same responses after its partitions have split.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from upgrade_contents import answers_of, client_of
from upgrade_folders import HERE, addresses_of_our_own, run_in_process, trizone, unpack

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has all of 127.0.0.0/8"),
]

RELEASED_FORMATS = (5, 11, 14, 16)
# The oldest format is upgraded the furthest, so `make test` opens it.
CASES = [pytest.param(RELEASED_FORMATS[0], marks=pytest.mark.fast), *RELEASED_FORMATS[1:]]


@pytest.mark.parametrize("storage_format", CASES)
def test_a_folder_of_an_earlier_version_answers_as_it_did(storage_format: int, tmp_path: Path) -> None:
    data = tmp_path / "data"
    expected = unpack(HERE / f"data-{storage_format}.tar.xz", data)
    with addresses_of_our_own():
        trizone(data, "up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            found = json.loads(json.dumps(answers_of(client_of)))
            for question, answer in expected.items():
                assert found[question] == answer, question
            if storage_format != RELEASED_FORMATS[0]:
                run_in_process(data, "upgrade", "finish")
                for partition in ("1", "2"):
                    run_in_process(data, "partition", "split", partition)
            # A node also recovers from a crash after this version has written to its old data.
            run_in_process(data, "kill", "n1")
            trizone(data, "start", "n1")
            assert json.loads(json.dumps(answers_of(client_of))) == found
        finally:
            run_in_process(data, "down")
