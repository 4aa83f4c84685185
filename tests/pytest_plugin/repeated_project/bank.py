"""The application whose calls test_plugin_explore.py repeats."""

import asyncio
import functools
import threading
import uuid
from contextlib import suppress

from boto3.dynamodb.conditions import Attr
from botocore.exceptions import ClientError

mails, lock = [], threading.Lock()


def logged(function):
    @functools.wraps(function)
    def wrapper(*more, **named):
        return function(*more, **named)

    return wrapper


def _read(table, name):
    return table.get_item(Key={"id": name}, ConsistentRead=True).get("Item")


def _add(table, name, amount):
    change = {"UpdateExpression": "ADD balance :n", "ExpressionAttributeValues": {":n": amount}}
    table.update_item(Key={"id": name}, **change)


# --- Bugs


class Teller:
    """Its lock and its cache protect one process only."""

    def __init__(self, table):
        self.table, self.lock, self.served = table, threading.Lock(), set()

    @logged
    def deposit(self, receipt, name, amount):
        with self.lock:
            if receipt not in self.served:
                item = _read(self.table, name)
                self.served.add(receipt)
                self.table.put_item(Item=item | {"balance": item["balance"] + amount})

    def __del__(self):
        self.served.clear()


async def add_contact(table, name, contact):
    loop = asyncio.get_running_loop()
    item = await loop.run_in_executor(None, _read, table, name)
    item["contacts"] = [*item.get("contacts", ()), contact]
    await loop.run_in_executor(None, functools.partial(table.put_item, Item=item))


async def issue_pin(table, event):
    name = event.pop("name")
    reads = [asyncio.to_thread(_read, table, f"pin of {name}"), asyncio.to_thread(_note_request, table, name)]
    stored, _ = await asyncio.gather(*reads)
    if stored is None:
        table.put_item(Item=(stored := {"id": f"pin of {name}", "pin": uuid.uuid4().hex}))
    return stored["pin"]


def _note_request(table, name):
    table.put_item(Item={"id": f"request of {name}"})


def order_card(table, name):
    _add(table, name, -5)
    table.put_item(Item={"id": uuid.uuid4().hex, "card": name})


def order_checkbook(table, name):
    _add(table, name, -9)
    table.put_item(Item={"id": uuid.uuid4().hex, "checkbook": name})


def pay_interest(table, name):
    mails.append(name)
    item = _read(table, name)
    table.put_item(Item=item | {"balance": item["balance"] + 1})


# --- Correct code


def withdraw(table, name, amount):
    """The loser of a race raises."""
    item, token = _read(table, name), uuid.uuid4().hex
    is_unchanged = Attr("balance").eq(item["balance"]) | Attr("token").eq(token)
    changed = item | {"balance": item["balance"] - amount, "token": token}
    table.put_item(Item=changed, ConditionExpression=is_unchanged)


def rename(table, name, title):
    """Its copies wait for the lock that the original call holds."""
    lock.acquire()
    try:
        table.put_item(Item=_read(table, name) | {"title": title}, ConditionExpression="attribute_exists(id)")
    finally:
        lock.release()


def open_account(table, name):
    """Every step can be repeated, and the failed condition is ignored on purpose."""
    for item in ({"id": name, "balance": 0}, {"id": f"settings of {name}"}):
        with suppress(table.meta.client.exceptions.ConditionalCheckFailedException):
            table.put_item(Item=item, ConditionExpression="attribute_not_exists(id)")


def pay_out(table, payment, name, amount):
    """The transaction's condition repeats the check."""
    if _read(table, payment) is None:
        mark = {"TableName": table.name, "Item": {"id": payment}, "ConditionExpression": "attribute_not_exists(id)"}
        change = {"TableName": table.name, "Key": {"id": name}, "UpdateExpression": "ADD balance :n"}
        actions = [{"Put": mark}, {"Update": change | {"ExpressionAttributeValues": {":n": -amount}}}]
        try:
            table.meta.client.transact_write_items(TransactItems=actions, ClientRequestToken=payment)
        except ClientError:
            return {"statusCode": 500}
    return {"statusCode": 200}
