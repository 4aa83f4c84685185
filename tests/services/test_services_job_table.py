"""Jobs are added one after the other, even if a Query runs while the previous addition is only partly applied."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from dynamo.errors import DynamoError
from services.jobs.hidden_tables import SYSTEM_REGION
from services.jobs.table import TABLE, Job, JobTable

pytestmark = pytest.mark.unit


class LaggingPartition:
    """A job table whose Query misses the items in `unapplied` once."""

    def __init__(self):
        self.items, self.unapplied = {}, set()

    async def call(self, operation, **request):
        if operation == "GetItem":
            item = self.items.get(key_of(request["Key"]))
            return {"Item": item} if item else {}
        if operation == "Query":
            hidden, self.unapplied = self.unapplied, set()
            return {"Items": [item for key, item in self.items.items() if key[0] == "export" and key not in hidden]}
        if operation == "TransactWriteItems":
            actions = [action for entry in request["TransactItems"] for action in entry.values()]
            keys = [key_of(action.get("Item") or action["Key"]) for action in actions]
            assert len(set(keys)) == len(keys)
            for key, action in zip(keys, actions, strict=True):
                if action.get("ConditionExpression") == "attribute_not_exists(id)" and key in self.items:
                    raise DynamoError("TransactionCanceledException", "cancelled")
            self.items |= {key_of(action["Item"]): action["Item"] for action in actions if "Item" in action}
        return {}


def key_of(item):
    return item["kind"]["S"], item["id"]["S"]


def add(client, job):
    """Add a job, and return the ids that the last check saw."""
    copy = SimpleNamespace(tables=SimpleNamespace(active={(SYSTEM_REGION, TABLE)}))
    seen = []
    asyncio.run(JobTable(client, copy, lambda: 0.0, random.Random(1)).add(job, seen.append))
    return [other.id for other in seen[-1]]


@pytest.fixture
def client():
    client = LaggingPartition()
    add(client, Job("export", "first", {}))
    return client


def test_job_being_added_sees_a_partly_written_earlier_job(client):
    client.unapplied = {("export", "first")}
    assert add(client, Job("export", "second", {})) == ["first"]


def test_second_job_with_the_same_id_does_not_overwrite_the_first(client):
    before = dict(client.items)
    client.unapplied = {("export", "first")}
    add(client, Job("export", "first", {"other": "spec"}))
    assert client.items == before


@pytest.mark.parametrize("job_id", ["first", "second"])
def test_background_job_can_be_added_after_the_most_recent_job_was_deleted(client, job_id):
    del client.items["export", "first"]
    assert add(client, Job("export", job_id, {})) == []
    assert ("export", job_id) in client.items
