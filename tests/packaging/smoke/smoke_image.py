"""Run by `make release` in each image, under `trizone run`. The argument is the version of the release."""

import subprocess
import sys

import boto3

from runtime import compiled

version = subprocess.check_output(["trizone", "version"], text=True).strip()
assert version == f"trizone {sys.argv[1]}", f"the image has {version}"
assert compiled.form() == compiled.COMPILED, "the image is not compiled: its build found no C compiler"
songs = boto3.resource("dynamodb").create_table(
    TableName="Songs",
    KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    BillingMode="PAY_PER_REQUEST",
)
songs.wait_until_exists()
songs.put_item(Item={"id": "Sinnerman"})
assert songs.get_item(Key={"id": "Sinnerman"}, ConsistentRead=True)["Item"] == {"id": "Sinnerman"}
