"""The shop with aiobotocore (through aioboto3), without bugs."""

from contextlib import suppress

TABLE = "fixed"
# The site opens it when it starts, so it is bound to one event loop.
table = None


async def like(key):
    post = (await table.get_item(Key={"id": key}, ConsistentRead=True))["Item"]
    await table.update_item(
        Key={"id": key},
        UpdateExpression="SET amount = :new",
        ConditionExpression="amount = :old",
        ExpressionAttributeValues={":old": post["amount"], ":new": post["amount"] + 1},
    )


async def pay(key, amount, payment):
    with suppress(table.meta.client.exceptions.ConditionalCheckFailedException):
        await table.update_item(
            Key={"id": key},
            UpdateExpression="ADD amount :amount, payments :payments",
            ConditionExpression="NOT contains(payments, :payment)",
            ExpressionAttributeValues={":amount": amount, ":payments": {payment}, ":payment": payment},
        )


async def list_all():
    pages = [await table.scan(ConsistentRead=True)]
    while "LastEvaluatedKey" in pages[-1]:
        pages.append(await table.scan(ConsistentRead=True, ExclusiveStartKey=pages[-1]["LastEvaluatedKey"]))
    return sorted(item["id"] for page in pages for item in page["Items"])


async def ship(key):
    await table.update_item(
        Key={"id": key},
        UpdateExpression="SET stage = :shipped",
        ConditionExpression="stage IN (:paid, :shipped)",
        ExpressionAttributeValues={":shipped": "shipped", ":paid": "paid"},
    )
    await table.put_item(Item={"id": f"shipment of {key}"})
