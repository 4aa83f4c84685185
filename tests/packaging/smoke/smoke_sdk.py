"""Run by `make release` with the built SDK, under `trizone run` of the built server."""

import json
import subprocess

import trizone

status = json.loads(subprocess.check_output(["trizone", "status", "--json"]))
with trizone.Client(status["routers"][0]["grpc_address"]) as db:
    db.create_table("Songs", "id")
    db.wait_active("Songs")
    db.put_item("Songs", {"id": "Sinnerman", "plays": 1})
    assert db.get_item("Songs", {"id": "Sinnerman"}, consistent=True) == {"id": "Sinnerman", "plays": 1}
