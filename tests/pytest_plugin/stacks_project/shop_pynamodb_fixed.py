"""The shop with PynamoDB 5 or 6, without bugs."""

from pynamodb.attributes import NumberAttribute, UnicodeAttribute, UnicodeSetAttribute
from pynamodb.exceptions import UpdateError
from pynamodb.models import Model


class Entry(Model):
    class Meta:
        table_name, region = "fixed", "us-east-1"

    id = UnicodeAttribute(hash_key=True)
    amount = NumberAttribute(null=True)
    stage = UnicodeAttribute(null=True)
    payments = UnicodeSetAttribute(null=True)


def like(key):
    post = Entry.get(key, consistent_read=True)
    post.update([Entry.amount.set(post.amount + 1)], Entry.amount == post.amount)


def pay(key, amount, payment):
    try:
        Entry(key).update([Entry.amount.add(amount), Entry.payments.add({payment})], ~Entry.payments.contains(payment))
    except UpdateError as error:
        if error.cause_response_code != "ConditionalCheckFailedException":
            raise


def list_all():
    return sorted(entry.id for entry in Entry.scan(consistent_read=True))


def ship(key):
    Entry(key).update([Entry.stage.set("shipped")], Entry.stage.is_in("paid", "shipped"))
    Entry(f"shipment of {key}").save()
