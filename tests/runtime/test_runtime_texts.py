"""Decoding of user-written files: all Unicode encodings are read, and invalid bytes are reported by line."""

import gzip
import io

import pytest

from runtime.texts import TextDecodeError, decode, lines

pytestmark = pytest.mark.unit

TEXT = '{"café": "𝄞"}\r\n\n[1]\n'
ENCODINGS = [
    pytest.param(b"", "utf-8", id="UTF-8"),
    pytest.param(b"\xef\xbb\xbf", "utf-8", id="UTF-8 with a BOM"),
    pytest.param(b"\xff\xfe", "utf-16-le", id="UTF-16 of Windows"),
    pytest.param(b"\xfe\xff", "utf-16-be", id="UTF-16, big-endian"),
    pytest.param(b"", "utf-16-le", id="UTF-16 without a BOM"),
    pytest.param(b"", "utf-16-be", id="UTF-16 without a BOM, big-endian"),
    pytest.param(b"\xff\xfe\0\0", "utf-32-le", id="UTF-32"),
    pytest.param(b"\0\0\xfe\xff", "utf-32-be", id="UTF-32, big-endian"),
    pytest.param(b"", "utf-32-le", id="UTF-32 without a BOM"),
    pytest.param(b"", "utf-32-be", id="UTF-32 without a BOM, big-endian"),
]


@pytest.mark.parametrize(("bom", "encoding"), ENCODINGS)
def test_utf_8_16_and_32_are_detected_with_or_without_a_bom(bom: bytes, encoding: str) -> None:
    data = bom + TEXT.encode(encoding)
    assert decode(data) == TEXT
    expected = ['{"café": "𝄞"}\n', "\n", "[1]\n"]
    assert list(lines(io.BufferedReader(io.BytesIO(data)), 100)) == expected
    assert list(lines(gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(data))), 100)) == expected


@pytest.mark.parametrize(("data", "text"), [(b"", ""), (b"a", "a"), (b"\xef\xbb\xbf", ""), (b"\xff\xfe", "")])
def test_empty_single_byte_and_bom_only_files_are_decoded_to_text(data: bytes, text: str) -> None:
    assert decode(data) == "".join(lines(io.BufferedReader(io.BytesIO(data)), 100)) == text


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_cp1252_text_is_refused_with_the_line_number_of_the_invalid_byte(end: str) -> None:
    data = f"a{end}b{end}café{end}".encode("cp1252")
    reason = "line 3: not valid UTF-8: byte 0xe9; save the file as UTF-8"
    with pytest.raises(TextDecodeError, match=reason):
        decode(data)
    read = lines(io.BufferedReader(io.BytesIO(data)), 100)
    assert [next(read), next(read)] == ["a\n", "b\n"]
    with pytest.raises(TextDecodeError, match=reason):
        next(read)


def test_a_text_cut_off_in_the_middle_of_a_character_is_refused() -> None:
    data = "\ufeffa\nb".encode("utf-16-le")[:-1]
    with pytest.raises(TextDecodeError, match="line 2"):
        decode(data)
    with pytest.raises(TextDecodeError, match="not valid UTF-16-LE"):
        list(lines(io.BufferedReader(io.BytesIO(data)), 100))


def test_line_above_the_length_limit_is_split() -> None:
    assert list(lines(io.BufferedReader(io.BytesIO(b"abcdef\ng")), 4)) == ["abcd", "ef\n", "g"]
