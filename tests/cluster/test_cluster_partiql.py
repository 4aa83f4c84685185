"""PartiQL through boto3: the cases that tests/conformance does not cover.

The expectations are responses of the real service, as recorded by public conformance suites.
"""

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, create_table

from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

_numbers = count()


@pytest.fixture(scope="module")
def hash_table(new_table: Callable[..., str]) -> str:
    return new_table()


@pytest.fixture(scope="module")
def composite(new_table: Callable[..., str]) -> str:
    return new_table("S", "S")


@pytest.fixture(scope="module")
def run(dynamodb: Any) -> Callable[..., dict[str, Any]]:
    def execute(statement: str, *parameters: Any, **options: Any) -> dict[str, Any]:
        if parameters:
            options["Parameters"] = list(parameters)
        return dynamodb.execute_statement(Statement=statement, **options)

    return execute


def put(dynamodb: Any, table: str, **attributes: Any) -> str:
    """Put an item with a new partition key, and return that key."""
    pk = f"item-{next(_numbers)}"
    dynamodb.put_item(TableName=table, Item={"pk": {"S": pk}, **attributes})
    return pk


def stored(dynamodb: Any, table: str, pk: str, **key: Any) -> Any:
    return dynamodb.get_item(TableName=table, Key={"pk": {"S": pk}, **key}, ConsistentRead=True).get("Item")


@pytest.fixture(scope="module")
def rows(dynamodb: Any, composite: str) -> str:
    for pk in ("o", "p"):
        for sk in ("1", "2", "3"):
            item = {"pk": {"S": pk}, "sk": {"S": sk}, "n": {"N": sk}, "m": {"M": {"k": {"L": [{"S": pk}]}}}}
            if sk == "2":
                item["nul"] = {"NULL": True}
            dynamodb.put_item(TableName=composite, Item=item)
    return composite


@pytest.fixture(scope="module")
def indexed(dynamodb: Any, run: Any) -> str:
    name = "partiql-indexes"
    indexes = LocalIndex("local", "pk, lsk", "KEYS_ONLY"), GlobalIndex("global", "g", ["proj"])
    create_table(dynamodb, name, "pk, sk", *indexes)
    for sk, extra in {"1": {"g": "x", "lsk": "b"}, "2": {"g": "x", "lsk": "a"}, "3": {}}.items():
        item = {"pk": "p", "sk": sk, "proj": f"proj{sk}", "np": f"np{sk}", **extra}
        dynamodb.put_item(TableName=name, Item={key: {"S": value} for key, value in item.items()})
    entries = f'SELECT sk FROM "{name}"."global" WHERE g = \'x\''
    wait_until(lambda: len(run(entries)["Items"]) == 2, timeout_s=20, what="the global index holds both items")
    return name


class TestWrites:
    def test_update_changes_lists_maps_numbers_and_sets(self, dynamodb: Any, hash_table: str, run: Any) -> None:
        pk = put(
            dynamodb,
            hash_table,
            n={"N": "1"},
            m={"M": {}},
            l={"L": [{"N": "1"}]},
            gone={"BOOL": True},
            ns={"NS": ["1", "2"]},
            ss={"SS": ["only"]},
        )
        run(
            f'UPDATE "{hash_table}" SET n = n + 100 SET m.added = [2020, 2.4] SET l = list_append(l, [4]) '
            f"REMOVE gone SET ns = SET_ADD(ns, <<345>>) SET ss = set_delete(ss, <<'only'>>) SET fresh = "
            f"set_add(fresh, ?) WHERE pk = '{pk}'",
            {"BS": [b"\x01"]},
        )
        item = stored(dynamodb, hash_table, pk)
        assert item["n"] == {"N": "101"}
        assert item["m"] == {"M": {"added": {"L": [{"N": "2020"}, {"N": "2.4"}]}}}
        assert sorted(item["ns"]["NS"]) == ["1", "2", "345"]
        assert item["l"] == {"L": [{"N": "1"}, {"N": "4"}]}
        assert not {"ss", "gone"} & set(item)
        assert item["fresh"] == {"BS": [b"\x01"]}

    def test_conditions_on_non_key_attributes_guard_updates_and_deletes(
        self, dynamodb: Any, hash_table: str, run: Any
    ) -> None:
        pk = put(dynamodb, hash_table, name={"S": "alpha"}, tags={"SS": ["b", "a"]})
        failed = ("ConditionalCheckFailedException", "The conditional request failed")
        for where in ("\"name\" = 'beta'", "NOT begins_with(\"name\", 'al')", "attribute_exists(nope)"):
            assert refusal(run, f"UPDATE \"{hash_table}\" SET n = 9 WHERE pk = '{pk}' AND {where}") == failed
            assert refusal(run, f"DELETE FROM \"{hash_table}\" WHERE pk = '{pk}' AND {where}") == failed
        run(f"UPDATE \"{hash_table}\" SET n = 9 WHERE pk = '{pk}' AND tags = ?", {"SS": ["a", "b"]})
        assert stored(dynamodb, hash_table, pk)["n"] == {"N": "9"}
        run(f"DELETE FROM \"{hash_table}\" WHERE pk = '{pk}' AND \"name\" = 'alpha'")
        assert stored(dynamodb, hash_table, pk) is None

    def test_failed_condition_returns_the_old_item_on_request(self, dynamodb: Any, hash_table: str, run: Any) -> None:
        pk = put(dynamodb, hash_table, v={"N": "1"})
        statement = f"UPDATE \"{hash_table}\" SET v = 2 WHERE pk = '{pk}' AND v = 5"
        error = refusal(run, statement, ReturnValuesOnConditionCheckFailure="ALL_OLD").error
        assert error.response["Item"] == {"pk": {"S": pk}, "v": {"N": "1"}}

    def test_update_of_an_element_of_a_missing_list_is_refused(self, dynamodb: Any, hash_table: str, run: Any) -> None:
        pk = put(dynamodb, hash_table)
        assert refusal(run, f"UPDATE \"{hash_table}\" SET fresh[0] = 'x' WHERE pk = '{pk}'").validation_message == (
            "The document path provided in the update expression is invalid for update"
        )


class TestSelect:
    @pytest.mark.parametrize(
        ("where", "found"),
        [
            ("pk = 'o' AND sk = '2' AND n = 3", ""),
            ("pk = 'o' AND sk = 'none'", ""),
            ("pk = 'o' AND sk > '1' AND sk < '3'", "o2"),
            ("pk = 'o' AND begins_with(sk, '3')", "o3"),
            ("pk = 'o' AND NOT sk IN ['1', '3']", "o2"),
            ("pk = 'o' AND sk IN ['3', '1']", "o1 o3"),
            ("pk = 'o' AND n BETWEEN 2 AND 9", "o2 o3"),
            ("pk IN ['p', 'o'] AND n = 2", "o2 p2"),
            ("pk = 'o' AND sk = '1' OR pk = 'p' AND sk > '2'", "o1 p3"),
            ("pk = 'o' OR pk = 'o' AND NOT sk = '1'", "o1 o2 o3"),
            ("pk = 'o' ORDER BY pk ASC", "o3 o2 o1"),
            ("pk IN ['o', 'p'] ORDER BY pk DESC, sk ASC", "p1 p2 p3 o1 o2 o3"),
            ("pk = 'o' AND nul IS NULL", "o2"),
            ("pk = 'o' AND nul IS NOT NULL", "o1 o3"),
            ("pk = 'o' AND nul IS MISSING", "o1 o3"),
            ("pk = 'o' AND m IS STRUCT AND n IS NOT STRING", "o1 o2 o3"),
            ("pk = 'o' AND attribute_exists(nul) = false AND size(sk) = 1", "o1 o3"),
            ("pk = 'o' AND contains(m.k, 'o') AND n != 2", "o1 o3"),
        ],
    )
    def test_where_and_order_by_select_and_sort_the_items(self, rows: str, run: Any, where: str, found: str) -> None:
        response = run(f'SELECT pk, sk FROM "{rows}" WHERE {where}', ConsistentRead=True)
        assert [item["pk"]["S"] + item["sk"]["S"] for item in response["Items"]] == found.split()
        assert "NextToken" not in response

    @pytest.mark.parametrize(
        "where",
        ["WHERE pk = 'o'", "WHERE pk IN ['o', 'p']", "WHERE pk IN ['o', 'p'] ORDER BY pk DESC", "", "WHERE n < 3"],
    )
    def test_paging_with_next_token_returns_every_item_once(self, rows: str, run: Any, where: str) -> None:
        statement = f'SELECT pk, sk FROM "{rows}" {where}'
        unpaged = run(statement, ConsistentRead=True)["Items"]
        pages, options = [], {}
        while len(pages) < 20:
            response = run(statement, Limit=2, ConsistentRead=True, **options)
            assert len(response["Items"]) <= 2
            pages.append(response["Items"])
            if "NextToken" not in response:
                break
            options = {"NextToken": response["NextToken"]}
        assert [item for page in pages for item in page] == unpaged
        assert len(pages) > 1

    def test_next_token_from_a_different_select_is_refused(self, rows: str, run: Any) -> None:
        statement = f'SELECT pk FROM "{rows}" WHERE pk = ?'
        token = run(statement, {"S": "o"}, Limit=1)["NextToken"]
        mismatch = ("ValidationException", "NextToken does not match request")
        assert refusal(run, statement, {"S": "p"}, NextToken=token) == mismatch
        assert refusal(run, f'SELECT pk FROM "{rows}"', NextToken=token) == mismatch
        assert refusal(run, statement, {"S": "o"}, NextToken="x").validation_message == "Invalid NextToken"
        assert len(run(statement, {"S": "o"}, Limit=5, NextToken=token)["Items"]) == 2

    @pytest.mark.parametrize(
        ("where", "units"),
        [("WHERE pk = 'o'", 0.5), ("WHERE pk IN ['o', 'p']", 1.0)],
    )
    def test_select_consumes_read_capacity_for_each_partition_key_it_reads(
        self, rows: str, run: Any, where: str, units: float
    ) -> None:
        response = run(f'SELECT * FROM "{rows}" {where}', ReturnConsumedCapacity="TOTAL")
        assert response["ConsumedCapacity"] == {"TableName": rows, "CapacityUnits": units}

    def test_insert_reports_its_consumed_capacity(self, composite: str, run: Any) -> None:
        statement = f"INSERT INTO \"{composite}\" VALUE {{'pk': 'cost', 'sk': '1'}}"
        response = run(statement, ReturnConsumedCapacity="INDEXES")
        assert response["Items"] == []
        assert response["ConsumedCapacity"] == {
            "TableName": composite,
            "CapacityUnits": 1.0,
            "Table": {"CapacityUnits": 1.0},
        }

    def test_statement_is_validated_before_the_table_is_looked_up(self, run: Any) -> None:
        assert refusal(run, 'SELECT * FROM "never-made" WHERE').validation_message == (
            "Statement wasn't well formed, can't be processed: Unexpected term"
        )
        error = refusal(run, 'SELECT * FROM "never-made" WHERE a < ?', {"BOOL": True})
        assert error.validation_message.startswith("Incorrect operand type ")

    def test_statement_over_8192_characters_is_refused(self, run: Any) -> None:
        assert refusal(run, "S" * 8193).validation_message.endswith(
            "at 'statement' failed to satisfy constraint: Member must have length less than or equal to 8192"
        )


class TestIndexes:
    def test_global_index_returns_only_projected_attributes(self, indexed: str, run: Any) -> None:
        items = run(f"SELECT * FROM \"{indexed}\".\"global\" WHERE g = 'x' AND proj = 'proj1'")["Items"]
        assert items == [{"pk": {"S": "p"}, "sk": {"S": "1"}, "g": {"S": "x"}, "proj": {"S": "proj1"}}]

    def test_select_without_the_index_key_scans_the_index(self, indexed: str, run: Any) -> None:
        items = run(f'SELECT sk FROM "{indexed}"."global" WHERE NOT np = \'np1\'')["Items"]
        assert sorted(item["sk"]["S"] for item in items) == ["1", "2"]

    def test_local_index_sorts_by_its_key_and_fetches_unprojected_attributes(self, indexed: str, run: Any) -> None:
        statement = f'SELECT sk, np FROM "{indexed}"."local" WHERE pk = \'p\' ORDER BY lsk'
        items = run(statement, ConsistentRead=True)["Items"]
        assert items == [{"sk": {"S": "2"}, "np": {"S": "np2"}}, {"sk": {"S": "1"}, "np": {"S": "np1"}}]

    def test_local_index_refuses_a_filter_on_an_unprojected_attribute(self, indexed: str, run: Any) -> None:
        statement = f"SELECT pk FROM \"{indexed}\".\"local\" WHERE pk = 'p' AND np = '1'"
        assert refusal(run, statement).validation_message == (
            "One or more parameter values were invalid: Secondary index local does not project one or more filter "
            "attributes: [np]"
        )


class TestBatch:
    def test_writes_in_a_batch_succeed_or_fail_independently(self, dynamodb: Any, hash_table: str) -> None:
        pk = put(dynamodb, hash_table, v={"S": "old"})
        fresh = f"fresh-{next(_numbers)}"
        statements = [
            f"INSERT INTO \"{hash_table}\" VALUE {{'pk': '{fresh}'}}",
            f"INSERT INTO \"{hash_table}\" VALUE {{'pk': '{pk}'}}",
            f"UPDATE \"{hash_table}\" SET v = 'x' WHERE pk = '{pk}' AND v = 'other'",
            f"UPDATE \"{hash_table}\" SET w = 'new' WHERE pk = '{pk}' RETURNING MODIFIED NEW *",
            "DELETE FROM \"never-made\" WHERE pk = 'x'",
            f'UPDATE "{hash_table}" SET w = 1 WHERE v = 1',
            f"UPSERT \"{hash_table}\" SET w = 1 WHERE pk = '{pk}'",
        ]
        results = dynamodb.batch_execute_statement(Statements=[{"Statement": text} for text in statements])["Responses"]
        codes = [result.get("Error", {}).get("Code") for result in results]
        assert codes == [
            None, "DuplicateItem", "ConditionalCheckFailed", None, "ResourceNotFound", "ValidationError",
            "ValidationError",
        ]  # fmt: skip
        assert ["TableName" in result for result in results] == [True] * 4 + [False] * 3
        assert results[3]["Item"] == {"w": {"S": "new"}}
        assert stored(dynamodb, hash_table, fresh) == {"pk": {"S": fresh}}
