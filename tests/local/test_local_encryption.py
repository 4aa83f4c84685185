"""How `trizone status`, `encryption` and `doctor` present the encryption reports of routers and nodes."""

from typing import Any

import pytest

from cli.encryption import Rotation, rotation_of
from cli.inspection.encryption import table_findings
from cli.inspection.findings import Level
from local.clients.status_probe import NodeResponse
from local.status.encryption import EncryptionStatus, encryption_status, summary_lines
from wire import data_pb2

pytestmark = pytest.mark.unit

DOWN = NodeResponse("n3", None, "no connection")


def node(name: str, root_key_id: str = "new", **fields: Any) -> NodeResponse:
    own = data_pb2.NodeEncryption(root_key_id=root_key_id, **fields)
    return NodeResponse(name, data_pb2.NodeStatus(node_id=name, encryption=own))


def table(name: str, **fields: str) -> dict[str, str]:
    return {"Region": "us-east-1", "TableName": name, "State": "encrypted", "TableStatus": "ACTIVE", **fields}


def status_of(tables: list[dict[str, str]], *nodes: NodeResponse, router_problem: str = "") -> EncryptionStatus:
    report = {"RootKeyId": "new", "EncryptsAll": False, "Kms": "built-in", "Tables": tables}
    routers = {"r1": {"RootKeyFile": "/root.key", "RouterProblem": router_problem}}
    return encryption_status(report, routers, nodes)


def test_status_groups_tables_by_encryption_state_and_kms_key() -> None:
    tables = [*map(table, "ABCDE"), table("F", KeyArn="arn:1"), table("G", KeyArn="arn:1", State="encrypting")]
    assert summary_lines(status_of(tables, node("n1", is_rewriting=True), node("n2")), "list") == [
        "encryption: on request; root key /root.key (version new); KMS: built-in",
        "encrypted under arn:1: F",
        "encrypted under the AWS owned key: A, B, C and 2 more",
        "being encrypted under arn:1: G",
        "encrypting existing data on n1",
    ]


def test_each_encryption_problem_is_reported_with_a_remedy() -> None:
    tables = [
        table("A", TableStatus="INACCESSIBLE_ENCRYPTION_CREDENTIALS", KeyProblem="disabled"),
        table("B", TableStatus="ARCHIVING", KeyProblem="deleted"),
        table("C", State="encrypting"),
        table("D", State="encrypting", TableStatus="CREATING"),
    ]
    nodes = [node("n1", problem="old stores; delete them"), node("n2", problem="still reading")]
    status = status_of(tables, *nodes, DOWN, router_problem="no file")
    found = [
        (finding.level, finding.text, finding.advice.split()[0])
        for finding in table_findings(status, "")
        if finding.advice
    ]
    assert found == [
        (Level.PROBLEM, "table A in us-east-1 is inaccessible: disabled", "enable"),
        (Level.PROBLEM, "table B in us-east-1 is being archived: deleted", "enable"),
        (Level.PROBLEM, "router r1 has an encryption problem: no file", "give"),
        (Level.PROBLEM, "node n1 cannot finish encrypting: old stores", "delete"),
        (Level.WARNING, "node n2 cannot finish encrypting: still reading", "wait"),
        (Level.WARNING, "the encryption of C cannot finish while node n3 is not responding", "start"),
    ]
    assert status_of([table("A")], node("n1"), DOWN).problems == ()


def test_root_key_rotation_is_complete_when_every_node_has_reencrypted_its_data() -> None:
    def state(*nodes: NodeResponse) -> Rotation:
        return rotation_of(status_of([], *nodes))

    assert state(node("n1", "old"), node("n2", is_rewriting=True), DOWN) == Rotation(["n1", "n2"], "")
    assert state(node("n1"), DOWN).obstacle == "node n3 cannot re-encrypt its data: it is not responding"
    assert state(node("n1", "old", problem="no line")).obstacle == "node n1 cannot re-encrypt its data: no line"
    assert not state(node("n1"), DOWN).is_complete
    assert state(node("n1"), node("n2", "")).is_complete
    # These problems delay only the encryption of a table, or resolve automatically.
    assert state(node("n1", problem="old stores")).is_complete
    assert state(node("n1", is_rewriting=True, problem="still reading")) == Rotation(["n1"], "")
