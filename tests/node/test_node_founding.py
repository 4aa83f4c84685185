"""The ids of the founders' first data directories: when a node gets one, and what happens if two nodes disagree."""

import pytest

from node.membership.founding import FirstDirectories, identify_directory, stored_directories
from node.storage.identity import DataMismatch, claim
from node.storage.in_memory import MemoryStore

pytestmark = pytest.mark.unit

FOUNDERS = ("n1", "n2", "n3")


def claimed(**nonce):
    store = MemoryStore()
    claim(store, node_id="n1", cluster_id="c", partitions={1: FOUNDERS}, **nonce)
    return store


def test_new_data_directory_keeps_its_id_after_a_power_loss():
    store = claimed()
    identify_directory(store, "n1", 5)
    store = store.crash()
    identify_directory(store, "n1", 6)
    assert stored_directories(store) == {"n1": 5}


@pytest.mark.parametrize("loss", ["rebuild_nonce", "cut_nonce"])
def test_wiped_node_learns_its_original_data_directory_id_from_a_peer(loss):
    store, stops = claimed(**{loss: 7}), []
    identify_directory(store, "n1", 6)
    assert FirstDirectories("n1", FOUNDERS, store, stops.append).compare("n2", {"n1": 5, "n2": 2, "n9": 9}) == ""
    store.write_batch()
    assert (stored_directories(store), stops) == ({"n1": 5, "n2": 2}, [])


@pytest.mark.parametrize(
    ("ids", "reason", "does_stop"),
    [
        ({"n2": 20, "n3": 30}, "node n2 has run in this cluster before", False),
        ({"n1": 10, "n2": 2, "n3": 30}, "the data of nodes n2 and n1 belongs to different clusters", True),
    ],
)
def test_peer_with_an_unexpected_data_directory_id_is_refused(ids, reason, does_stop):
    store, stops = claimed(), []
    identify_directory(store, "n1", 1)
    directories = FirstDirectories("n1", FOUNDERS, store, stops.append)
    assert directories.compare("n2", {"n2": 2}) == ""
    assert reason in directories.compare("n2", ids)
    assert directories.ids == {"n1": 1, "n2": 2}
    assert [type(stop) for stop in stops] == [DataMismatch] * does_stop
