"""Every command refuses a file beyond the limit for its kind without parsing it."""

import gzip
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from refusals import refusal

from runtime.root_key import RootKey, RootKeyUnavailable
from runtime.secret_files import DiskSecretFile
from testbed.histories.files import numbered_lines
from wire.tls_files import CertificateProblem, read_file

pytestmark = pytest.mark.unit


def sparse_file(directory: Path, mebibytes: int) -> Path:
    """Return a file that is one byte larger than this, but takes no space."""
    with (path := directory / "large.yaml").open("wb") as file:
        file.truncate((mebibytes << 20) + 1)
    return path


@pytest.mark.parametrize(
    ("command", "mebibytes"),
    [
        ("chaos run FILE", 1),
        ("load run FILE", 1),
        ("up --config FILE --data DATA", 1),
        ("policy test --policy FILE dynamodb:GetItem Songs", 1),
        ("chaos report FILE", 256),
        ("load compare FILE FILE", 256),
        ("history check FILE", 4096),
    ],
)
def test_oversized_file_is_refused_with_its_limit(tmp_path: Path, command: str, mebibytes: int) -> None:
    paths = {"FILE": sparse_file(tmp_path, mebibytes), "DATA": tmp_path / "data"}
    message = refusal(run_trizone, *(paths.get(word, word) for word in command.split())).usage_message
    assert f"the file is larger than {mebibytes:,} MiB" in " ".join(message.split())


def test_oversized_certificate_or_root_key_is_refused(tmp_path: Path) -> None:
    path = sparse_file(tmp_path, 1)
    with pytest.raises(CertificateProblem, match="larger than 1 MiB"):
        read_file(path, "certificate")
    with pytest.raises(RootKeyUnavailable, match="larger than 1 MiB"):
        RootKey(DiskSecretFile(path)).versions()


def test_limit_of_a_compressed_history_applies_to_its_content(tmp_path: Path) -> None:
    (path := tmp_path / "history.jsonl.gz").write_bytes(gzip.compress((b" " * 1023 + b"\n") * 1025))
    with numbered_lines(path, bytes_max=1 << 20) as lines, pytest.raises(OSError, match="larger than 1 MiB"):
        list(lines)
