"""Finds and damages the files of a RocksDB store."""

from pathlib import Path


def flip(path: Path, position: int) -> None:
    with path.open("r+b") as file:
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ 0xFF]))


def manifest(directory: Path) -> Path:
    # CURRENT names the live manifest. RocksDB may not have deleted an older one yet.
    return directory / (directory / "CURRENT").read_text().strip()
