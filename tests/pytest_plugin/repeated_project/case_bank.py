"""Ordinary tests, none of which runs two calls at the same time."""

import asyncio
import uuid
from unittest import mock

import bank
import boto3
import pytest


@pytest.fixture(scope="module")
def accounts():
    return boto3.resource("dynamodb", region_name="us-east-1").create_table(
        TableName="accounts",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


@pytest.fixture
def table(accounts):
    accounts.put_item(Item={"id": "ada", "balance": 100})
    return accounts


def stored(table, name="ada"):
    return table.get_item(Key={"id": name}, ConsistentRead=True)["Item"]


def test_deposit(table):
    bank.Teller(table).deposit("receipt", "ada", 30)
    assert stored(table)["balance"] == 130


def test_contact(table):
    asyncio.run(bank.add_contact(table, "ada", "grace"))
    assert stored(table)["contacts"] == ["grace"]


def test_pin(table):
    assert asyncio.run(bank.issue_pin(table, {"name": "ada"})) == stored(table, "pin of ada")["pin"]


@pytest.mark.parametrize("order", [bank.order_card, bank.order_checkbook])
def test_fee(table, order):
    order(table, "ada")
    assert stored(table)["balance"] < 100


@pytest.mark.no_trizone_repeats
def test_interest(table):
    with mock.patch.object(bank, "mails") as mails:
        bank.pay_interest(table, "ada")
    mails.append.assert_called_once()


def test_withdrawal(table):
    bank.withdraw(table, "ada", 30)
    assert stored(table)["balance"] == 70


def test_renaming(table):
    bank.rename(table, "ada", "Countess")
    assert stored(table)["title"] == "Countess"


def test_new_account(table):
    bank.open_account(table, "grace")
    assert stored(table, "grace")["balance"] == 0


def test_payout(table):
    assert bank.pay_out(table, uuid.uuid4().hex, "ada", 30)["statusCode"] == 200
    assert stored(table)["balance"] == 70
