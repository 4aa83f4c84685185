"""The reader of a client's stream: recorded bytes, limits, and a seeded fuzz test of reading and decoding."""

import random
from functools import cache
from itertools import pairwise

import cbor2
import orjson
import pytest
from dax_wire import HELLO, SCHEMAS, Wire, frames_of
from property_tests import examples
from refusals import refused

from dax.protocol import limits, session
from dax.protocol.error_replies import error_reply, unknown_method_reply
from dax.protocol.errors import ProtocolError, UnknownMethodError
from dax.protocol.methods import DATA_METHODS, SIGNATURES, Method
from dax.protocol.reader import MAGIC, Frame, RequestReader
from dax.protocol.replies import Reply, item_reply
from dax.protocol.requests import decode_call, json_request
from dynamo.errors import DynamoError, conditional_check_failed
from testbed.harness.dax_raw import DEFINE_ATTRIBUTE_LIST_ID, DEFINE_KEY_SCHEMA, GET_ITEM, items, put_item, request

pytestmark = pytest.mark.unit

METHOD_IDS = {method: method_id for method_id, (method, _) in SIGNATURES.items()}
# A request that takes one argument of any shape.
ONE_ARGUMENT = request(DEFINE_ATTRIBUTE_LIST_ID)
DEMO = {"demo": (("pk", "S"),)}


def test_recorded_session_of_the_python_dax_client_gets_the_expected_replies() -> None:
    signature = "9fdf64be164ea371309432de3d3c5b2e8206e5f98630d2fe84a8278646da9982"
    to_sign = b"AWS4-HMAC-SHA256\n20261218T212352Z\n20261218/us-east-1/dax/aws4_request\n81f59bb048"
    reader = RequestReader()
    reader.feed(
        bytes.fromhex(
            "67 4a37796e653547 00 50 8c286d9eb4c6b021506cc2cb4878d5df"
            "a1 69 557365724167656e74 75 446178507974686f6e436c69656e742d322e312e30 00 01 1a58c2336b"
        )
        + items("AKIDEXAMPLE", signature, to_sign, None, "DaxPythonClient-2.1.0")
        + bytes.fromhex(
            "01 3a2c43e27e 44 64656d6f  01 3a495927bb 81 61 76  01 3a7d8e7e56 44 64656d6f 41 61 42 0201 bf 03 00 ff"
            "01 1a0fb0cc6a 44 64656d6f 41 61 bf 03 00 ff  01 1a27f9bd71 02"
        )
    )
    hello, authorize, schema, list_id, put, get, names = iter(reader.next_frame, None)
    item = {"pk": {"S": "a"}, "v": {"N": "1"}}

    assert reader.buffered_bytes == 0
    assert session.user_agent_of(hello) == "DaxPythonClient-2.1.0"
    assert session.authorization_of(authorize) == session.Authorization(
        "AKIDEXAMPLE", signature, to_sign, None, "DaxPythonClient-2.1.0"
    )
    assert session.table_name_of(schema) == "demo"
    assert session.key_schema_reply(DEMO["demo"]) == bytes.fromhex("80 a1 62 706b 61 53")
    assert session.attribute_names_of(list_id) == ("v",)
    assert session.attribute_list_id_reply(2) == bytes.fromhex("80 02")
    assert json_request(decode_call(put), DEMO, {2: ["v"]}) == {"TableName": "demo", "Item": item}
    assert Reply(decode_call(put), {}, DEMO).encode({}) == bytes.fromhex("80 a0")
    assert json_request(decode_call(get), DEMO, {}) == {"TableName": "demo", "Key": {"pk": {"S": "a"}}}
    found = bytes.fromhex("80 a1 00 42 02 01")
    assert Reply(decode_call(get), {"Item": item}, DEMO).encode({("v",): 2}) == item_reply(b"\x02\x01") == found
    assert Reply(decode_call(get), {}, DEMO).encode({}) == item_reply(b"") == bytes.fromhex("80 a0")
    assert session.attribute_list_id_of(names) == 2
    assert session.attribute_list_reply(["v"]) == bytes.fromhex("80 81 61 76")
    assert error_reply(conditional_check_failed(), request_id="REQ-1", user_agent="", is_write=True) == bytes.fromhex(
        "85 04 1825 1826 1827 182b 781e 54686520636f6e646974696f6e616c2072657175657374206661696c6564"
        "83 65 5245512d31 781f 436f6e646974696f6e616c436865636b4661696c6564457863657074696f6e 19 0190"
    )


def test_endpoints_reply_encodes_each_node_as_a_map_of_seven_fields() -> None:
    nodes = [session.Endpoint(n, f"d{n}", b"\x7f\0\0\1", 8110 + n, n == 1, "a", 9) for n in (1, 2)]
    reply = session.endpoints_reply(nodes)
    assert reply[0] == 0x80
    assert cbor2.loads(reply[1:]) == [
        {0: n, 1: f"d{n}", 2: b"\x7f\0\0\1", 3: 8110 + n, 4: n, 5: "a", 6: 9} for n in (1, 2)
    ]


@pytest.mark.parametrize(
    ("argument", "cause"),
    [
        pytest.param("5a 01000001", "more bytes", id="a declared string length"),
        pytest.param("9b ffffffffffffffff", "more bytes", id="a declared array length"),
        pytest.param("ba 00100001", "CBOR items", id="a declared map length"),
        pytest.param("81" * (limits.NESTING_LEVELS_MAX + 1), "nested deeper", id="nested arrays"),
        pytest.param("c2" * (limits.NESTING_LEVELS_MAX + 1), "nested deeper", id="nested tags"),
        pytest.param("c0", "tag 0 ", id="a date"),
        pytest.param("d8 19", "tag 25 ", id="a string reference"),
        pytest.param("d8 1c", "tag 28 ", id="a shared value"),
        pytest.param("d8 23", "tag 35 ", id="a regular expression"),
        pytest.param("d8 24", "tag 36 ", id="a MIME message"),
        pytest.param("d9 0102", "tag 258 ", id="a CBOR set"),
        pytest.param("f7", "simple value", id="undefined"),
        pytest.param("a1 1b 1fffffffffffffff", "map key", id="an integer key that can collide"),
        pytest.param("bf 00 00 fb 0000000000000000", "map key", id="a float key"),
        pytest.param("a1 81", "map key", id="an array key"),
        pytest.param("bf 00 ff", "unexpected break", id="a key without a value"),
        pytest.param("81 ff", "unexpected break", id="a break in a definite array"),
        pytest.param("1c", "initial byte", id="a reserved head"),
        pytest.param("1f", "initial byte", id="an indefinite integer"),
    ],
)
def test_oversized_or_unsupported_cbor_is_refused_before_the_request_is_complete(argument: str, cause: str) -> None:
    with pytest.raises(ProtocolError, match=cause):
        frames_of(ONE_ARGUMENT + bytes.fromhex(argument))


@pytest.mark.parametrize(
    ("stream", "cause"),
    [
        (b"G", "DAX hello"),
        (MAGIC + b"\x00" + cbor2.dumps(bytes(limits.HELLO_BYTES_MAX))[:3], "more bytes"),
        (HELLO + request(DEFINE_KEY_SCHEMA, bytes(limits.SESSION_BYTES_MAX))[:10], "more bytes"),
        (HELLO + b"\x02", "service id"),
        (HELLO + b"\x01\x60", "method id"),
    ],
    ids=["another protocol", "a large hello", "a huge table name", "another service", "a method id that is text"],
)
def test_invalid_handshake_or_request_header_is_a_protocol_error(stream: bytes, cause: str) -> None:
    reader = RequestReader()
    reader.feed(stream)
    with pytest.raises(ProtocolError, match=cause):
        list(iter(reader.next_frame, None))


def test_unknown_method_gets_a_not_supported_error_reply() -> None:
    with pytest.raises(UnknownMethodError) as raised:
        frames_of(request(-313431286))
    assert unknown_method_reply(raised.value).startswith(
        items([4, 37, 38, 44], "the DAX method -313431286 is not supported")
    )


@pytest.mark.parametrize("argument", [cbor2.dumps(bytes(98)), b"\x9f" + bytes(98) + b"\xff"], ids=["string", "array"])
def test_request_one_byte_over_the_size_limit_is_refused(argument: bytes) -> None:
    def read(bytes_max: int) -> Frame | None:
        reader = RequestReader(0)
        reader.feed(HELLO + ONE_ARGUMENT + argument)
        reader.next_frame()
        reader.bytes_max = bytes_max
        return reader.next_frame()

    assert read(100).payload == argument
    with pytest.raises(ProtocolError, match="more bytes"):
        read(99)


def test_long_cbor_array_is_parsed_incrementally_without_rescanning() -> None:
    reader = RequestReader()
    reader.feed(HELLO + ONE_ARGUMENT + b"\x9f")
    reader.next_frame()
    steps = 0
    for _ in range(100):
        reader.feed(bytes(250))
        while reader.next_frame(100) is None and reader.has_backlog:
            steps += 1
    reader.feed(b"\xff")
    assert steps == 200
    assert len(reader.next_frame(100).payload) == 25_002


@pytest.mark.parametrize(("name_bytes", "message"), [(1, "more than once"), (600_000, "Item size has exceeded")])
def test_attribute_list_with_duplicate_or_oversized_names_is_refused(name_bytes: int, message: str) -> None:
    (frame,) = frames_of(ONE_ARGUMENT + items(["a" * name_bytes] * 2))
    with refused(message_part=message):
        session.attribute_names_of(frame)


def test_cbor_nested_to_the_depth_limit_does_not_crash_the_decoder() -> None:
    (frame,) = frames_of(ONE_ARGUMENT + b"\x81" * limits.NESTING_LEVELS_MAX + b"\x00")
    with pytest.raises(ProtocolError, match="an attribute name must be text"):
        session.attribute_names_of(frame)


def test_indefinite_length_and_non_minimal_cbor_encodings_are_accepted() -> None:
    (frame,) = frames_of(bytes.fromhex("1801 1b000000000fb0cc6a 5f 42 6465 42 6d6f ff 5801 61 b801 1802 f5"))
    expected = {"TableName": "demo", "Key": {"pk": {"S": "a"}}, "ConsistentRead": True}
    assert json_request(decode_call(frame), DEMO, {}) == expected


def test_large_item_with_multibyte_strings_is_decoded_intact() -> None:
    texts = ["é" * length for length in (*range(300), 50_000)]
    (frame,) = frames_of(put_item("demo", b"a", 2, texts))
    assert json_request(decode_call(frame), DEMO, {2: ["v"]})["Item"]["v"] == {"L": [{"S": text} for text in texts]}


def batch_of(item: bytes, count: int) -> bytes:
    return request(METHOD_IDS[Method.BATCH_WRITE_ITEM], {"demo": [b"a", item] * count}, None)


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        pytest.param(put_item("demo", b"a", 2, cbor2.CBORTag(35, "a+")), "tag 35 ", id="a tag within an item"),
        pytest.param(put_item("demo", b"a", 2, 1 << limits.NUMBER_BITS_MAX), "bits", id="a huge integer"),
        pytest.param(put_item("demo", b"a", 2, cbor2.CBORTag(4, [1 << 5000, 1])), "bits", id="a huge exponent"),
        pytest.param(put_item("demo", b"a", 2, {1: 1}), "attribute name", id="an integer as a name"),
        pytest.param(batch_of(b"\x02\x00\xff\x9f", 1), "unexpected break", id="a break within an item"),
        pytest.param(batch_of(b"\x02\x61\xff", 1), "invalid CBOR", id="invalid UTF-8"),
        pytest.param(batch_of(items(2, bytes(50_000)) + b"\x61\xff", 1), "invalid CBOR", id="late invalid UTF-8"),
        pytest.param(batch_of(b"\x01", limits.ACTIONS_MAX + 1), "entries", id="a huge batch"),
        pytest.param(batch_of(b"\x03\x00", 300), "attribute names", id="a batch that expands"),
    ],
)
def test_invalid_or_oversized_cbor_embedded_in_a_byte_string_is_refused(data: bytes, cause: str) -> None:
    (frame,) = frames_of(data)
    with pytest.raises(ProtocolError, match=cause):
        json_request(decode_call(frame), DEMO, {2: ["v"], 3: ["n" * 60_000]})


def test_cbor_element_limit_applies_to_the_total_across_all_items_of_a_batch() -> None:
    # The second item is refused for its declared length, which would fit if it were alone.
    count = limits.ITEMS_MAX - 10
    large = b"\x02\x9a" + count.to_bytes(4) + b"\xf7" * count
    (frame,) = frames_of(
        request(METHOD_IDS[Method.BATCH_WRITE_ITEM], {"demo": [b"a", items(2, [0] * 10), b"b", large]}, None)
    )
    with pytest.raises(ProtocolError, match="CBOR items"):
        json_request(decode_call(frame), DEMO, {2: ["v"]})


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (put_item("demo", b"a", 9, 1), "attribute list 9 is not defined"),
        (put_item("demo", b"a", 2, 1, 1), "has 2 values, but its attribute list 2 has 1 names"),
        (put_item("demo", b"a", 3, 1), "does not match the schema"),
        (put_item("demo", b"\xff", 1), "does not match the schema"),
        (request(GET_ITEM, b"demo", b"a", {99: 1}), "parameter 99 is not supported"),
    ],
    ids=["unknown list", "another list", "key among the attributes", "key of another type", "unknown parameter"],
)
def test_request_with_invalid_attributes_key_or_parameters_gets_a_validation_error(data: bytes, message: str) -> None:
    with refused(message_part=message):
        json_request(decode_call(frames_of(data)[0]), DEMO, {2: ["v"], 3: ["pk"]})


@cache
def samples() -> tuple[list[Frame], dict[int, tuple[str, ...]]]:
    """Valid requests of all data operations, and the attribute lists that they use."""
    wire = Wire()
    key = {"pk": {"S": "a"}, "sk": {"N": "-2.5"}}
    value = {"L": [{"M": {"n": {"NS": ["1.5", "1E30"]}}}, {"SS": ["x"]}, {"BS": [b"y"]}, {"NULL": True}]}
    table, values = {"TableName": "sorted"}, {"ExpressionAttributeValues": {":v": value}}
    condition = {"ConditionExpression": "NOT (a.b[1] IN (:v, c) OR size(d) BETWEEN :v AND e) AND f < :v", **values}
    get = {**table, "Key": key, "ProjectionExpression": "a[0].b, c"}
    put = {**table, "Item": {**key, "v": value}, **condition}
    update = {**table, "Key": key, "UpdateExpression": "SET a = if_not_exists(b, :v) + c REMOVE d ADD e :v", **values}
    page = {**table, "ExclusiveStartKey": key, "Limit": 3, "Select": "COUNT"}
    for operation, parameters in {
        "get_item": get,
        "put_item": put,
        "update_item": update,
        "delete_item": {**table, "Key": key, "ReturnValues": "ALL_OLD"},
        "query": {**page, "KeyConditionExpression": "pk = :v", **values},
        "scan": {**page, "IndexName": "index"},
        "batch_get_item": {"RequestItems": {"sorted": {"Keys": [key], "ProjectionExpression": "a"}}},
        "batch_write_item": {"RequestItems": {"sorted": [{"PutRequest": {"Item": put["Item"]}}]}},
        "transact_write_items": {"TransactItems": [{"Put": put}], "ClientRequestToken": "token"},
    }.items():
        wire.call(operation, parameters)
    wire.call("transact_get_items", {"TransactItems": [{"Get": get}]}, {"Responses": [{}]})
    reader = RequestReader()
    reader.feed(wire.sent + request(1489122155, "id", "signature", b"text", None, None) + request(670678385, 2))
    return list(iter(reader.next_frame, None))[1:], wire.lists


def mutated_bytes(rng: random.Random, data: bytes) -> bytes:
    at = rng.randrange(len(data) + 1)
    inserted = rng.choice(
        [b"", rng.randbytes(1), rng.randbytes(3), rng.choice(b"\x9f \xbf \xff \x5f \xc2 \xc4".split())]
    )
    return data[:at] + inserted + data[at + rng.choice([0, 1, len(inserted)]) :]


def mutated_item(rng: random.Random, item: object) -> object:
    """The item with one part replaced. It is still CBOR, so it gets past the reader."""
    if rng.random() < 0.85:
        if isinstance(item, list | tuple) and item:
            at = rng.randrange(len(item))
            return [*item[:at], *[mutated_item(rng, item[at])] * rng.choice([0, 1, 1, 1, 1, 1, 2]), *item[at + 1 :]]
        if isinstance(item, dict) and item:
            key = rng.choice(list(item))
            return {**item, key: mutated_item(rng, item[key])}
        if isinstance(item, cbor2.CBORTag):
            return cbor2.CBORTag(item.tag, mutated_item(rng, item.value))
        if isinstance(item, bytes):
            try:
                return items(*mutated_item(rng, list(decoded(item)) or [0]))
            except cbor2.CBORError, TypeError:
                return mutated_bytes(rng, item)
    scalar = rng.choice([None, True, -1, rng.randrange(28), 1 << 70, 1.5, float("nan"), "", "a", b"", b"\xff", [], {}])
    tagged = cbor2.CBORTag(rng.choice([2, 4, 3321, 3322, 3323, 3324]), rng.choice([scalar, [scalar, scalar]]))
    return rng.choice([scalar, scalar, [scalar], {"a": scalar}, {rng.randrange(20): scalar}, tagged])


def decoded(data: bytes) -> list[object]:
    return cbor2.loads(b"\x9f" + data + b"\xff")


def meaning(frame: Frame) -> object:
    if frame.method not in DATA_METHODS:
        return {
            Method.HELLO: session.user_agent_of,
            Method.AUTHORIZE_CONNECTION: session.authorization_of,
            Method.DEFINE_KEY_SCHEMA: session.table_name_of,
            Method.DEFINE_ATTRIBUTE_LIST_ID: session.attribute_names_of,
            Method.DEFINE_ATTRIBUTE_LIST: session.attribute_list_id_of,
        }[frame.method](frame)
    call = decode_call(frame)
    return orjson.dumps(json_request(call, dict.fromkeys(call.table_names, SCHEMAS["sorted"]), samples()[1]))


def outcomes(pieces: list[bytes], step_items: int) -> list[tuple[str, object]]:
    """The outcome of each request in a stream. Any exception but the two expected ones fails the test."""
    reader = RequestReader(1000)
    seen: list[tuple[str, object]] = []
    try:
        for piece in pieces:
            reader.feed(piece)
            while (frame := reader.next_frame(step_items)) or reader.has_backlog:
                try:
                    seen += [("accepted", meaning(frame))] if frame else []
                except DynamoError as error:
                    seen.append(("refused", error.message))
    except ProtocolError as error:
        seen.append(("closed", str(error)))
    return seen


@pytest.mark.parametrize("seed", range(examples(4)))
def test_fuzzed_input_parses_the_same_however_it_is_split_into_chunks(seed: int) -> None:
    rng = random.Random(seed)
    frames = samples()[0]
    endings = set()
    for _ in range(1000):
        frame, following = rng.choices(frames, k=2)
        arguments = decoded(frame.payload)
        at = rng.randrange(len(arguments))
        arguments[at] = mutated_item(rng, arguments[at])
        stream = HELLO + request(METHOD_IDS[frame.method], *arguments)
        stream += request(METHOD_IDS[following.method]) + following.payload
        if rng.random() < 0.3:
            stream = mutated_bytes(rng, stream)
        cuts = [0, *sorted(rng.choices(range(len(stream)), k=rng.choice([1, 5, 50]))), len(stream)]
        unsplit = outcomes([stream], limits.SCAN_STEP_ITEMS)
        assert outcomes([stream[a:b] for a, b in pairwise(cuts)], rng.randint(1, 9)) == unsplit, stream.hex()
        endings |= {kind for kind, _ in unsplit[1:2]}
    assert endings == {"accepted", "refused", "closed"}
