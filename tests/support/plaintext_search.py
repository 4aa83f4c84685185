"""Searches the files of a cluster for known bytes, in every form in which a file could hold them."""

import re
import zlib
from base64 import b64encode, urlsafe_b64encode
from collections import defaultdict
from collections.abc import Iterator, Mapping
from compression import zstd
from contextlib import suppress
from pathlib import Path

from table_file_blocks import is_complete, keys_and_values

_ZSTD, _GZIP = b"\x28\xb5\x2f\xfd", b"\x1f\x8b\x08"
# A run of the characters that hexadecimal and base64 text consist of.
_WORD = re.compile(rb"[\w+/-]{8,}")


def spellings(secret: bytes) -> set[bytes]:
    """The bytes themselves, in hexadecimal, and in base64 at each of the three possible alignments."""
    found = {secret, secret.hex().encode(), secret.hex().upper().encode()}
    for skipped in range(3):
        rest = secret[skipped:]
        found |= {encode(rest[: len(rest) // 3 * 3]) for encode in (b64encode, urlsafe_b64encode)}
    return found


def _decompressed(data: bytes) -> Iterator[bytes]:
    """The content of every zstd frame and gzip member, wherever in the data it starts."""
    for match in re.finditer(re.escape(_ZSTD) + b"|" + re.escape(_GZIP), data):
        stream = zstd.ZstdDecompressor() if match[0] == _ZSTD else zlib.decompressobj(16 + zlib.MAX_WBITS)
        # Ciphertext can contain the magic number by chance.
        with suppress(zstd.ZstdError, zlib.error):
            yield stream.decompress(data[match.start() :])


def readable_content(path: Path) -> bytes:
    """The file's name, its bytes, and everything that can be decompressed from them."""
    data = path.read_bytes()
    parts = [str(path).encode(), data]
    if path.suffix == ".sst" and is_complete(data):
        parts += keys_and_values(data)
    content = b"\n".join(parts)
    return b"\n".join([content, *_decompressed(content)])


def search(directory: Path, secrets: Mapping[bytes, str]) -> dict[str, set[Path]]:
    """For each label in `secrets`, the files that contain one of its secrets, relative to `directory`."""
    wanted = {spelling: label for secret, label in secrets.items() for spelling in spellings(secret)}
    found = defaultdict(set)
    for path in filter(Path.is_file, directory.rglob("*")):
        try:
            content = readable_content(path)
        except FileNotFoundError:
            continue  # a running cluster has deleted it
        # Most spellings are words, and the distinct words are a small part of a file.
        words = b" ".join(set(_WORD.findall(content)))
        for spelling, label in wanted.items():
            if spelling in (words if _WORD.fullmatch(spelling) else content):
                found[label].add(path.relative_to(directory))
    return dict(found)
