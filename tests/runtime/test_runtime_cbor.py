"""The decoder for old versions of cbor2 agrees with the installed version."""

from collections import defaultdict
from typing import Any

import cbor2
import pytest

from runtime.cbor import decode, walk

pytestmark = pytest.mark.unit

TAGS = {4: lambda content, _: ("decimal", content), 3321: lambda content, _: ("set", content)}
DECODERS = pytest.mark.parametrize("decoder", [decode, walk])


@DECODERS
@pytest.mark.parametrize("is_indefinite", [False, True])
def test_cbor_values_of_every_type_are_decoded(decoder: Any, is_indefinite: bool) -> None:
    plain = [0, -25, 1 << 70, -(1 << 70), 1.5, None, True, "é", b"\xff" * 20_000, [], {}, {"a": [[0] * 300]}]
    data = cbor2.dumps(
        [*plain, cbor2.CBORTag(4, [-1, 15]), cbor2.CBORTag(3321, ["a"])], indefinite_containers=is_indefinite
    )
    assert decoder(data, TAGS, levels=4) == [*plain, ("decimal", [-1, 15]), ("set", ["a"])]


@DECODERS
@pytest.mark.parametrize(
    "data",
    [
        pytest.param("", id="empty"),
        pytest.param("8201", id="a short array"),
        pytest.param("9f01", id="no break"),
        pytest.param("9900", id="a short head"),
        pytest.param("9c", id="a reserved length"),
        pytest.param("df01ff", id="an indefinite tag"),
        pytest.param("bf6161ff", id="a key without a value"),
        pytest.param("a1810101", id="an array as a key"),
        pytest.param("c201", id="a bignum without bytes"),
        pytest.param("61ff", id="invalid UTF-8"),
        pytest.param("818181818101", id="deep arrays"),
        pytest.param("c4c4c4c4c401", id="deep tags"),
    ],
)
def test_invalid_input_is_refused(decoder: Any, data: str) -> None:
    with pytest.raises(cbor2.CBORDecodeError):
        decoder(bytes.fromhex(data), TAGS, levels=4)


@DECODERS
def test_custom_handler_for_all_cbor_tags_also_receives_big_integers(decoder: Any) -> None:
    assert decoder(bytes.fromhex("c24101"), defaultdict(lambda: lambda content, _: content), levels=4) == b"\x01"


@DECODERS
def test_nesting_is_not_limited_by_pythons_stack(decoder: Any) -> None:
    assert len(decoder(b"\x81" * 1500 + b"\x01", TAGS, levels=1500)) == 1
