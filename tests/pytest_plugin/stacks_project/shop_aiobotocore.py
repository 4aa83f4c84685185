"""The shop with aiobotocore (through aioboto3), and its four bugs."""

TABLE = "shop"
# The site opens it when it starts, so it is bound to one event loop.
table = None


async def like(key):
    post = (await table.get_item(Key={"id": key}, ConsistentRead=True))["Item"]
    await table.put_item(Item=post | {"amount": post["amount"] + 1})  # bug: race


async def pay(key, amount, payment):
    change = {"UpdateExpression": "ADD amount :amount", "ExpressionAttributeValues": {":amount": amount}}
    await table.update_item(Key={"id": key}, **change)  # bug: lost-response


async def list_all():
    return sorted(item["id"] for item in (await table.scan(ConsistentRead=True))["Items"])  # bug: short-page


async def ship(key):
    try:
        await table.update_item(
            Key={"id": key},
            UpdateExpression="SET stage = :shipped",
            ConditionExpression="stage = :paid",
            ExpressionAttributeValues={":shipped": "shipped", ":paid": "paid"},
        )
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        return
    await table.put_item(Item={"id": f"shipment of {key}"})  # bug: crash
