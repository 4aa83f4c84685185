"""Numbers, keys and values: every encoding of a number means the same, and invalid values get DynamoDB's errors."""

import random
from contextlib import nullcontext
from decimal import Context, Decimal

import cbor2
import pytest
from amazondax import LexDecimal
from property_tests import examples
from refusals import refusal, refused

from dax.protocol.cbor import Decoder
from dax.protocol.errors import ProtocolError
from dax.protocol.items import decode_item, encode_item, list_id_of
from dax.protocol.keys import decode_key, encode_key
from dax.protocol.lexicographic import decode_lexicographic, encode_lexicographic
from dax.protocol.values import json_value
from dynamo.numbers import normalize
from dynamo.values import canonical_value

pytestmark = pytest.mark.unit

NUMBERS = (("pk", "N"), ("sk", "N"))
# Both ends of the range, and both sides of each change of the header's length.
EDGES = ["0", "1E-130", "9" * 38 + "E88", "1E60", "1E61", "1E-63", "1E-64", "1" + "0" * 37, "1" + "0" * 38, str(2**64)]


def random_numbers(seed: int) -> list[str]:
    rng = random.Random(seed)
    numbers = EDGES + [f"-{edge}" for edge in EDGES]
    for _ in range(500):
        length = rng.choice([1, 2, 3, 4, 15, 37, 38])
        digits = rng.choice("19") + "".join(rng.choices(rng.choice(["09", "0123456789"]), k=length - 1))
        exponent = rng.choice([rng.randint(-3, 5), rng.randint(-129, 126)])
        numbers.append(f"{rng.choice('+-')}0.{digits}E{exponent}")
    return [normalize(number) for number in numbers]


def padded(number: str, zeros: int) -> Decimal:
    sign, digits, exponent = Decimal(number).as_tuple()
    return Decimal((sign, digits + (0,) * zeros, exponent - zeros))


def encodings(number: str) -> list[bytes]:
    forms: list[object] = [padded(number, 0), padded(number, 3)]
    if "." not in number:
        forms.append(int(number))
    if Decimal(repr(float(number))) == Decimal(number):
        forms.append(float(number))
    return [cbor2.dumps(form) for form in forms]


@pytest.mark.parametrize(
    ("number", "encoded"),
    [
        ("0", "80"),
        ("3.14", "c1518020"),
        ("3.141", "c151870000"),
        ("1", "c11c0000"),
        ("10", "c21c0010"),
        ("100", "c31c0020"),
        ("2.5", "c1418010"),
        ("-1", "3ee3fff0"),
        ("-3.5", "3ea57fe0"),
        ("1E-70", "817fffffbb1c0000"),
    ],
)
def test_order_preserving_decimal_encoding_matches_the_recorded_bytes(number: str, encoded: str) -> None:
    assert encode_lexicographic(normalize(number)).hex() == encoded
    assert decode_lexicographic(bytes.fromhex(encoded)) == normalize(number)


@pytest.mark.parametrize("encoded", ["", "00", "ff", "c1", "c11c", "c10000", "c11c000000", "c1ffc000", "81ff", "8000"])
def test_malformed_order_preserving_decimal_encoding_is_refused(encoded: str) -> None:
    with pytest.raises(ProtocolError):
        decode_lexicographic(bytes.fromhex(encoded))


@pytest.mark.parametrize("seed", range(3))
def test_encoded_decimals_sort_in_numeric_order(seed: int) -> None:
    numbers = random_numbers(seed)
    assert sorted(numbers, key=encode_lexicographic) == sorted(numbers, key=Decimal)


@pytest.mark.parametrize("seed", range(examples(3)))
def test_all_encodings_of_a_number_decode_to_the_same_value_and_primary_key(seed: int) -> None:
    for number in random_numbers(seed):
        key = {"pk": {"N": number}, "sk": {"N": number}}
        assert decode_key(NUMBERS, encode_key(NUMBERS, key)) == key
        assert encode_key(NUMBERS, {name: {"N": str(padded(number, 2))} for name in key}) == encode_key(NUMBERS, key)
        for zeros, encoded in enumerate(encodings(number)):
            assert json_value(Decoder().only(encoded)) == {"N": number}
            assert decode_key(NUMBERS[:1], encoded) == {"pk": {"N": number}}
            sort_key = LexDecimal.encode(padded(number, zeros), context=Context(prec=200))
            assert decode_key(NUMBERS, encoded + sort_key) == key


def test_python_dax_client_decodes_the_numeric_sort_keys_that_the_server_encodes() -> None:
    for number in random_numbers(0):
        assert LexDecimal.decode_all(encode_lexicographic(number)) == Decimal(number)


def test_encoding_and_decoding_an_item_preserves_every_digit_of_its_numbers() -> None:
    item = {f"n{at}": {"N": number} for at, number in enumerate(random_numbers(0))}
    encoded = encode_item(2**53 - 1, list(item), item)
    assert list_id_of(encoded) == 2**53 - 1
    assert decode_item(encoded, list(item)) == item


def test_keys_with_different_invalid_numbers_do_not_collide_when_encoded() -> None:
    numbers = ["1", "1E126", "1E127", "1." + "0" * 37 + "1", "NaN"]
    assert len({encode_key(NUMBERS, {"pk": {"N": a}, "sk": {"N": b}}) for a in numbers for b in numbers}) == 25


@pytest.mark.parametrize("key", [b"", b"\x61a", b"\x01", b"\x01\x80\x00"])
def test_encoded_key_that_does_not_match_the_key_schema_is_refused(key: bytes) -> None:
    with refused(message_part="does not match the schema"):
        decode_key(NUMBERS, key)


@pytest.mark.parametrize(
    ("item", "value"),
    [
        (cbor2.CBORTag(3321, []), {"SS": []}),
        (cbor2.CBORTag(3321, ["b", "a", "b"]), {"SS": ["b", "a", "b"]}),
        (cbor2.CBORTag(3322, [1, 1.0]), {"NS": ["1", "1.0"]}),
        (cbor2.CBORTag(3323, [b"a", b"a"]), {"BS": ["YQ==", "YQ=="]}),
        (10**126, {"N": "1E126"}),
        (10**38 + 1, {"N": str(10**38 + 1)}),
        (cbor2.CBORTag(4, [-131, 1]), {"N": "1E-131"}),
        (cbor2.CBORTag(4, [2**62, 1]), {"N": f"1E{2**62}"}),
        (float("nan"), {"N": "nan"}),
        ({"": 1}, {"M": {"": {"N": "1"}}}),
    ],
    ids=lambda value: str(value)[:30] if isinstance(value, dict) else "",
)
def test_an_invalid_value_gets_the_same_error_as_over_http(item: object, value: object) -> None:
    assert refusal(canonical_value, json_value(Decoder().only(cbor2.dumps(item)))) == refusal(canonical_value, value)


@pytest.mark.parametrize("levels", [31, 32, 33, 34, 1000])
def test_dax_values_have_the_same_nesting_limit_as_in_the_dynamodb_api(levels: int) -> None:
    value = json_value(Decoder().only(b"\x81" * levels + b"\x00"))
    with refused(message_part="Nesting Levels") if levels > 31 else nullcontext():
        canonical_value(value)
