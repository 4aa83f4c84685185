"""Tests of the help desk's search."""

import members


def test_a_member_is_found_by_phone_number(trizone_cluster):
    trizone_cluster.resource.Table("Members").put_item(Item={"id": "ada", "phone": "555-0100"})
    assert members.with_phone("555-0100") == "ada"
    assert members.with_phone("555-0199") is None
