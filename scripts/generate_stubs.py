"""Compile proto/*.proto into stubs for `wire` and the SDK, or check that the committed stubs are up to date.

Run by `make stubs` and, with `--check`, by `make check`.
"""

import re
import sys
import tempfile
from pathlib import Path

from grpc_tools import protoc

ROOT = Path(__file__).resolve().parent.parent
# The SDK imports no server code, so it has its own stubs. They are identical copies, as a process may load both.
CLIENT_STUBS = ROOT / "client" / "trizone" / "stubs"
CLIENT_PROTO = "api"


def generate(target: Path) -> None:
    """Write the stubs of every .proto file into `target`, importable as members of the package `wire`."""
    sources = sorted(str(path) for path in (ROOT / "proto").glob("*.proto"))
    arguments = ["protoc", f"-I{ROOT / 'proto'}", f"--python_out={target}", f"--pyi_out={target}", *sources]
    if protoc.main(arguments) != 0:
        raise SystemExit("protoc failed")
    for path in target.glob("*_pb2.py*"):
        text = path.read_text()
        # protoc writes top-level imports, but the stubs are in the package `wire`.
        text = re.sub(r"^import (\w+_pb2) as", r"from wire import \1 as", text, flags=re.MULTILINE)
        path.write_text(text)


def main() -> None:
    """Write the stubs or, with `--check`, exit with status 1 if they are out of date."""
    if "--check" not in sys.argv:
        generate(ROOT / "wire")
        for path in (ROOT / "wire").glob(f"{CLIENT_PROTO}_pb2.py*"):
            (CLIENT_STUBS / path.name).write_text(path.read_text())
        return
    with tempfile.TemporaryDirectory() as folder:
        generate(Path(folder))
        for path in sorted(Path(folder).iterdir()):
            is_clients = path.name.startswith(f"{CLIENT_PROTO}_pb2")
            for committed in [ROOT / "wire" / path.name] + [CLIENT_STUBS / path.name] * is_clients:
                if not committed.exists() or committed.read_text() != path.read_text():
                    raise SystemExit(f"{committed.relative_to(ROOT)} does not match proto/; run `make stubs`")


if __name__ == "__main__":
    main()
