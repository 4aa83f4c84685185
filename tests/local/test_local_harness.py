"""The test harness reads the logs of processes that are running or were killed."""

from __future__ import annotations

import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.unit


def events_in(tmp_path, log):
    cluster = LocalCluster(tmp_path)
    (cluster.data / "logs").mkdir(parents=True)
    (cluster.data / "logs" / "n1.log").write_bytes(log)
    try:
        return [event["event"] for event in cluster.log_events("n1")]
    finally:
        cluster.close()


@pytest.mark.parametrize("cut", [b"{", b'{"event":"b', '{"event":"é'.encode()[:-1]])
def test_incomplete_lines_are_skipped(tmp_path, cut):
    assert events_in(tmp_path, b'{"event":"a"}\n' + cut + b'\n{"event":"c"}\n' + cut) == ["a", "c"]


def test_a_line_that_is_no_event_is_an_error(tmp_path):
    with pytest.raises(ValueError, match="Traceback"):
        events_in(tmp_path, b'{"event":"a"}\nTraceback (most recent call last):\n')
