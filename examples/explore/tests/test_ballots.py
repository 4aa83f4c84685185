"""Tests of the vote count, with the function running on the table's stream."""

import shutil
import subprocess
import sysconfig
import time

import ballots
import pytest


@pytest.fixture(autouse=True)
def trigger(trizone_cluster):  # noqa: ARG001 - the fixture points the command at the cluster
    trizone = shutil.which("trizone", path=sysconfig.get_path("scripts")) or "trizone"
    function = f"{ballots.__file__}:handler"
    subprocess.run([trizone, "trigger", "add", "Votes", function, "--from-start", "--no-check"], check=True)


def test_votes_are_counted():
    ballots.vote("ada", "tea")
    ballots.vote("grace", "tea")
    deadline = time.monotonic() + 30
    while ballots.votes_for("tea") < 2 and time.monotonic() < deadline:
        time.sleep(0.05)
    assert ballots.votes_for("tea") == 2
