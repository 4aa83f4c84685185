"""The shop with PynamoDB 5 or 6, and its four bugs."""

from pynamodb.attributes import NumberAttribute, UnicodeAttribute
from pynamodb.connection import TableConnection
from pynamodb.exceptions import UpdateError
from pynamodb.models import Model


class Entry(Model):
    class Meta:
        table_name, region = "shop", "us-east-1"

    id = UnicodeAttribute(hash_key=True)
    amount = NumberAttribute(null=True)
    stage = UnicodeAttribute(null=True)


connection = TableConnection("shop", region="us-east-1")


def like(key):
    post = Entry.get(key, consistent_read=True)
    post.amount += 1
    post.save()  # bug: race


def pay(key, amount, payment):
    Entry(key).update([Entry.amount.add(amount)])  # bug: lost-response


def list_all():
    return sorted(item["id"]["S"] for item in connection.scan(consistent_read=True)["Items"])  # bug: short-page


def ship(key):
    try:
        Entry(key).update([Entry.stage.set("shipped")], Entry.stage == "paid")
    except UpdateError as error:
        if error.cause_response_code == "ConditionalCheckFailedException":
            return
        raise
    Entry(f"shipment of {key}").save()  # bug: crash
