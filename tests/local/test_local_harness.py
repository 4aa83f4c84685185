"""The test harness chooses ports, and reads the logs of processes that are running or were killed."""

from contextlib import closing

import pytest

from local.security.certificates import ensure_link_authority
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST, free_http_port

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
def test_incomplete_log_lines_are_skipped(tmp_path, cut):
    assert events_in(tmp_path, b'{"event":"a"}\n' + cut + b'\n{"event":"c"}\n' + cut) == ["a", "c"]


def test_log_reader_raises_on_a_line_that_is_not_json(tmp_path):
    with pytest.raises(ValueError, match="Traceback"):
        events_in(tmp_path, b'{"event":"a"}\nTraceback (most recent call last):\n')


def test_harness_never_gives_a_router_the_port_of_a_privatelink_endpoint(tmp_path):
    first_choice = free_http_port(tmp_path / "data", 1)
    authority = ensure_link_authority(tmp_path, "lab")
    link = {"name": "lab", "host": HOST, "http_port": first_choice, "client_ca_file": str(authority)}
    with closing(LocalCluster(tmp_path, overrides={"private_links": [link]}, secure=True)) as cluster:
        assert cluster.resolve().routers[0].http_port != first_choice
