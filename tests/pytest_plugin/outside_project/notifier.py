"""An application that sends messages in many ways. tests/support/outside_mock.py receives them."""

import asyncio
import atexit
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

import boto3

OUTSIDE, LOOPBACK = ("192.0.2.1", 8080), ("127.0.0.1", 8080)
kept_alive, tunnel, queued = HTTPConnection(*OUTSIDE), HTTPConnection(*LOOPBACK), []
tunnel.set_tunnel("tunnel.test", 443)


def post(path, address=OUTSIDE, connection=None):
    used = connection or HTTPConnection(*address)
    used.request("POST", path)
    used.getresponse().read()
    if connection is None:
        used.close()


def post_in_thread():
    with ThreadPoolExecutor() as pool:
        pool.submit(post, "/thread")


async def post_in_loop():
    reader, writer = await asyncio.open_connection(*OUTSIDE)
    writer.write(b"GET /asyncio HTTP/1.0\r\n\r\n")
    await reader.read()
    writer.close()


def send_datagram():
    with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.sendto(b"datagram", OUTSIDE)


WAYS = {
    "direct": lambda: post("/direct"),
    "thread": post_in_thread,
    "asyncio": lambda: asyncio.run(post_in_loop()),
    "datagram": send_datagram,
    "kept-alive": lambda: post("/kept-alive", connection=kept_alive),
    "proxy": lambda: post("http://proxied.test/", LOOPBACK),
    "tunnel": lambda: post("/tunneled", connection=tunnel),
    "child": lambda: subprocess.run([sys.executable, "-m", "timeit", "-n1", "-r1", "pass"], check=True),
    "nothing": lambda: None,
}


def add(name):
    table = boto3.resource("dynamodb").Table("Shop")
    update = {"UpdateExpression": "ADD n :n", "ExpressionAttributeValues": {":n": 5}, "ReturnValues": "ALL_NEW"}
    return table.update_item(Key={"id": name}, **update)["Attributes"]["n"]


def order(way):
    add("orders")
    WAYS[way]()


def register():
    """Alerts only if the SDK's retry has failed the condition."""
    table = boto3.resource("dynamodb").Table("Shop")
    try:
        table.put_item(Item={"id": "ada"}, ConditionExpression="attribute_not_exists(id)")
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        post("/alert", connection=kept_alive)


def pay():
    post("/emulator", LOOPBACK)
    queued.append("/queued")
    return add("paid")


def on_records(_event, _context):
    post("/function")


post("/import", connection=kept_alive)
post("/tunneled-at-import", connection=tunnel)
atexit.register(lambda: [post(path) for path in queued])
