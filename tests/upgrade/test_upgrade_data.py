"""Data that an earlier version stored opens whole: every folder in this directory, whatever format it has.

The folder of the latest release also gives the same answers after its partitions have split.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from upgrade_contents import answers_of, client_of
from upgrade_folders import FOLDERS, HERE, addresses_of_our_own, trizone, unpack

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has all of 127.0.0.0/8"),
]

RELEASED = ("data-5.tar.xz", "data-11.tar.xz")


def case_of(path: Path) -> object:
    """`make test` opens the oldest released format, which is upgraded the furthest."""
    return pytest.param(path, id=path.name, marks=[pytest.mark.fast] if path.name == RELEASED[0] else [])


@pytest.mark.parametrize("packed", [case_of(path) for path in FOLDERS])
def test_a_folder_of_an_earlier_version_answers_as_it_did(packed: Path, tmp_path: Path) -> None:
    data = tmp_path / "data"
    expected = unpack(packed, data)
    with addresses_of_our_own():
        trizone(data, "up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            found = json.loads(json.dumps(answers_of(client_of)))
            for question, answer in expected.items():
                assert found[question] == answer, question
            if packed.name in RELEASED:
                if packed.name == RELEASED[-1]:
                    trizone(data, "upgrade", "finish")
                    for partition in ("1", "2"):
                        trizone(data, "partition", "split", partition)
                # Again, with what this version has written over it: one that was stopped in the middle starts, too.
                trizone(data, "kill", "n1")
                trizone(data, "start", "n1")
                assert json.loads(json.dumps(answers_of(client_of))) == found
        finally:
            trizone(data, "down")
