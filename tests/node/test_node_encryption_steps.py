"""The catalog's leader takes a table through the steps of encryption, and waits for the required nodes at each step."""

from types import SimpleNamespace

import pytest

from node.background.lifecycle import entries_for
from node.encryption import steps
from node.encryption.steps import is_involved
from node.machine.entries import ENCRYPTION_ENTRY_VERSION
from topology.catalog.founding import bootstrap_catalog
from topology.catalog.state_machine import CatalogState
from topology.catalog.tables import CAPACITY_TABLE, SYSTEM_REGION, tables_of
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

NODES = ("n1", "n2", "n3")
KEY = pb.KeyAttribute(name="pk", type=pb.KEY_S)


def index(name):
    return pb.Index(name=name, kind=pb.INDEX_GLOBAL, partition_keys=[KEY], projection=pb.PROJECT_ALL)


class Leader:
    def __init__(self):
        self.state, self.now = CatalogState(), 0.0
        self.coordinator = steps.EncryptionCoordinator(lambda version: version.encode())
        settings = load_settings("partitions: {count: 2}", "cluster.yaml")
        self.apply(bootstrap=pb.Bootstrap(catalog=bootstrap_catalog(settings, "c")))

    def apply(self, **command):
        return self.state.apply(pb.CatalogCommand(**command))

    def create(self, **fields):
        table = pb.CreateTable(name="t", region="eu", partition_key=KEY, tables_max=9, **fields)
        return self.apply(create_table=table).outcome

    @property
    def table(self):
        return self.state.table_by_id(1)

    @property
    def encryption(self):
        return self.state.catalog.encryption

    def decide(self, nodes=NODES, *, after_s=0.0, served_version=1 << 30, lacking=(), stale=(), **fields):
        """Apply and return the entries that the leader proposes after `nodes` have reported the fields in `fields`."""
        self.now += after_s
        reports = [data_pb2.NodeReport(node_id=node, **({} if node in lacking else fields)) for node in nodes]
        catalog = self.state.catalog
        for report in reports:
            report.catalog_version = catalog.version - (report.node_id in stale)
        entries = self.coordinator.entries(catalog, catalog.tables, reports, served_version, self.now)
        for entry in entries:
            assert [self.state.apply(command).outcome for command in entry.catalog_commands] == [pb.CATALOG_OK]
        return entries

    def start_encryption(self, version="v1", **fields):
        self.apply(request_encryption=pb.RequestEncryption(root_key_id=version, **fields))
        self.decide(root_key_id=version)

    def report_marks(self, *partitions):
        progress = [data_pb2.EncryptionProgress(table_id=1, partition=partition) for partition in partitions]
        return self.decide(encrypting=progress)

    def settle_indexes(self):
        for index in self.table.indexes:
            if index.state == pb.INDEX_DELETING:
                self.apply(forget_index=pb.ForgetIndex(table_id=1, index_id=index.index_id))
            else:
                self.apply(set_index_state=pb.SetIndexState(table_id=1, index_id=index.index_id, state=pb.INDEX_ACTIVE))

    def visible_indexes(self):
        indexes = tables_of(self.state.catalog).by_id[1].indexes
        return [(index.name, bool(index.hash_key), index.state.value) for index in indexes]


def test_enabling_encryption_fails_if_a_running_node_lacks_the_root_key():
    leader = Leader()
    leader.apply(request_encryption=pb.RequestEncryption(root_key_id="v1", encrypts_all=True))
    assert not leader.decide(root_key_id="v1", lacking=["n2"])
    (entry,) = leader.decide(root_key_id="v1", lacking=["n2"], after_s=steps.CONFIRM_WAIT_S)
    assert entry.version != ENCRYPTION_ENTRY_VERSION, "that would stop the node that has no key"
    assert leader.encryption == pb.ClusterEncryption(nodes_without_key=["n2"])
    assert leader.create(is_encrypted=True) == pb.CATALOG_OUTCOME_UNSPECIFIED


def test_enabling_encryption_proceeds_after_a_timeout_if_a_node_is_down():
    leader = Leader()
    leader.apply(request_encryption=pb.RequestEncryption(root_key_id="v1"))
    assert not leader.decide(NODES[:2], root_key_id="v1")
    (entry,) = leader.decide(NODES[:2], root_key_id="v1", after_s=steps.CONFIRM_WAIT_S)
    assert (entry.version, leader.encryption.root_key_id) == (ENCRYPTION_ENTRY_VERSION, "v1")


def test_stale_report_of_a_missing_root_key_does_not_block_encryption():
    leader = Leader()
    leader.apply(request_encryption=pb.RequestEncryption(root_key_id="v1"))
    for after_s in (0.0, steps.CONFIRM_WAIT_S):
        leader.decide(root_key_id="v1", lacking=["n3"], stale=["n3"], after_s=after_s)
    assert leader.encryption.root_key_id == "v1"


def test_root_key_rotation_preserves_other_encryption_settings():
    leader = Leader()
    leader.start_encryption("v1", encrypts_all=True)
    leader.start_encryption("v2")
    assert leader.encryption == pb.ClusterEncryption(root_key_id="v2", encrypts_all=True, secret=b"v1")


def test_new_table_becomes_encrypted_once_all_partitions_have_enabled_encryption():
    leader = Leader()
    leader.start_encryption()
    leader.create(is_encrypted=True, indexes=[index("a")])
    assert len({leader.table.hash_key, leader.table.indexes[0].hash_key, b""}) == 3
    assert not leader.report_marks(1)
    leader.report_marks(1, 2)
    assert leader.table.encryption == pb.ENCRYPTED


def leader_copying_indexes():
    leader = Leader()
    leader.create(indexes=[index("a"), index("b")])
    leader.apply(activate_table=pb.ActivateTable(table_id=1))
    leader.start_encryption(encrypts_all=True)
    leader.report_marks(1, 2)
    leader.decide()
    return leader


def test_indexes_stay_available_while_their_table_is_being_encrypted():
    leader = leader_copying_indexes()
    assert leader.visible_indexes() == [("a", False, "ACTIVE"), ("b", False, "ACTIVE")]
    assert not leader.decide(), "the copies are not complete"
    leader.settle_indexes()
    leader.decide()
    assert leader.visible_indexes() == [("a", True, "ACTIVE"), ("b", True, "ACTIVE")]
    assert not leader.decide(), "reads of the old indexes may be in flight"
    assert not leader.decide(after_s=steps.SWAP_GRACE_S, served_version=1), "a router still reads the old indexes"
    leader.decide()
    leader.settle_indexes()
    leader.decide()
    assert leader.table.encryption == pb.ENCRYPTION_PURGING
    assert (len(leader.table.indexes), leader.table.hash_key) == (2, b"")
    assert all(index.keeps_ring_hash for index in leader.table.indexes)


def test_index_keeps_its_name_when_it_is_encrypted():
    leader = leader_copying_indexes()
    empty_partition = SimpleNamespace(dropped_tables=set(), has_index=lambda _: False)
    assert [entry.begin_indexes[0].index.name for entry in entries_for([leader.table], empty_partition)] == ["a", "b"]


def test_deleting_an_index_during_encryption_also_deletes_its_encrypted_copy():
    leader = leader_copying_indexes()
    leader.apply(change_table=pb.ChangeTable(table_id=1, if_revision=leader.table.revision, delete_indexes=[2]))
    for _ in range(6):
        leader.settle_indexes()
        leader.decide(after_s=steps.SWAP_GRACE_S)
    assert (leader.table.encryption, len(leader.table.indexes)) == (pb.ENCRYPTION_PURGING, 1)
    assert leader.visible_indexes() == [("b", True, "ACTIVE")]


def test_table_can_be_deleted_while_its_indexes_are_being_encrypted():
    leader = leader_copying_indexes()
    assert leader.apply(delete_table=pb.DeleteTable(name="t", region="eu")).outcome == pb.CATALOG_OK
    assert not leader.decide()


def test_table_becomes_encrypted_only_after_every_node_has_purged_its_plaintext():
    leader = Leader()
    catalog = pb.Catalog(nodes=leader.state.catalog.nodes)
    table = pb.Table(table_id=1, state=pb.TABLE_ACTIVE, encryption=pb.ENCRYPTION_PURGING)

    def finishes_by_round(reports):
        finishes = []
        for now in (1.0, 2.0):
            for report in reports:
                report.purge_round = leader.coordinator.purge_round
            finishes.append(bool(leader.coordinator.entries(catalog, [table], reports, 0, now)))
        return finishes

    purged = [data_pb2.NodeReport(node_id=node, purged_tables=[1]) for node in NODES]
    assert not any(finishes_by_round(purged[:2]))
    assert not any(finishes_by_round([*purged[:2], data_pb2.NodeReport(node_id="n3")]))
    assert finishes_by_round(purged) == [False, True]


def test_encryption_finishes_after_all_nodes_report_no_plaintext_twice():
    """After its report, a node may get a new replica from a log that still has plaintext."""
    leader = Leader()
    leader.create()
    leader.apply(activate_table=pb.ActivateTable(table_id=1))
    leader.start_encryption(encrypts_all=True)
    leader.report_marks(1, 2)
    leader.decide()
    assert leader.table.encryption == pb.ENCRYPTION_PURGING
    assert not leader.decide(purged_tables=[1], after_s=1.0)
    first_round = leader.coordinator.purge_round
    assert not leader.decide(purged_tables=[1], purge_round=first_round, lacking=["n3"], after_s=1.0)
    assert not leader.decide(purged_tables=[1], purge_round=first_round, after_s=1.0), "n3 has purged again since"
    leader.decide(purged_tables=[1], purge_round=leader.coordinator.purge_round, after_s=1.0)
    assert leader.table.encryption == pb.ENCRYPTED


def test_table_encryption_finishes_only_after_usage_history_is_encrypted():
    table = pb.Table(table_id=1, region="eu", state=pb.TABLE_ACTIVE, encryption=pb.ENCRYPTION_PURGING)
    reports = [data_pb2.NodeReport(node_id=node, purged_tables=[1]) for node in NODES]
    for state, finishes in ((pb.ENCRYPTION_PURGING, False), (pb.ENCRYPTED, True)):
        history = pb.Table(table_id=2, region=SYSTEM_REGION, name=CAPACITY_TABLE, encryption=state)
        catalog = pb.Catalog(nodes=[pb.Node(id=node) for node in NODES], tables=[table, history])
        involved = list(filter(is_involved, catalog.tables))
        assert bool(Leader().coordinator.entries(catalog, involved, reports, 0, 0.0)) == finishes
