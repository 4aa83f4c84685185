"""The methods that clients call, with their ids and argument counts, and the clients' user agents."""

from enum import Enum
from typing import Final


class Method(Enum):
    """A method. Its value is its name in IAM actions and, for data operations, in DynamoDB's API."""

    # Not a request: the greeting that opens a connection.
    HELLO = "Hello"
    AUTHORIZE_CONNECTION = "AuthorizeConnection"
    ENDPOINTS = "Endpoints"
    DEFINE_KEY_SCHEMA = "DefineKeySchema"
    DEFINE_ATTRIBUTE_LIST_ID = "DefineAttributeListId"
    DEFINE_ATTRIBUTE_LIST = "DefineAttributeList"
    GET_ITEM = "GetItem"
    PUT_ITEM = "PutItem"
    UPDATE_ITEM = "UpdateItem"
    DELETE_ITEM = "DeleteItem"
    QUERY = "Query"
    SCAN = "Scan"
    BATCH_GET_ITEM = "BatchGetItem"
    BATCH_WRITE_ITEM = "BatchWriteItem"
    TRANSACT_GET_ITEMS = "TransactGetItems"
    TRANSACT_WRITE_ITEMS = "TransactWriteItems"


SERVICE_ID: Final = 1

# The user agent prefixes of the clients that need special handling.
GO_USER_AGENT: Final = "DaxGo"
GO_V2_USER_AGENT: Final = "DaxGoV2Client"
PYTHON_USER_AGENT: Final = "DaxPythonClient"

# The method and the number of its arguments, by method id.
SIGNATURES: Final[dict[int, tuple[Method, int]]] = {
    1489122155: (Method.AUTHORIZE_CONNECTION, 5),
    455855874: (Method.ENDPOINTS, 0),
    -742646399: (Method.DEFINE_KEY_SCHEMA, 1),
    -1230579644: (Method.DEFINE_ATTRIBUTE_LIST_ID, 1),
    670678385: (Method.DEFINE_ATTRIBUTE_LIST, 1),
    263244906: (Method.GET_ITEM, 3),
    -2106490455: (Method.PUT_ITEM, 4),
    1425579023: (Method.UPDATE_ITEM, 3),
    1013539361: (Method.DELETE_ITEM, 3),
    -931250863: (Method.QUERY, 3),
    -1875390620: (Method.SCAN, 2),
    -697851100: (Method.BATCH_GET_ITEM, 2),
    116217951: (Method.BATCH_WRITE_ITEM, 2),
    1866287579: (Method.TRANSACT_GET_ITEMS, 4),
    -1160037738: (Method.TRANSACT_WRITE_ITEMS, 9),
}

WRITES: Final = frozenset(
    {Method.PUT_ITEM, Method.UPDATE_ITEM, Method.DELETE_ITEM, Method.BATCH_WRITE_ITEM, Method.TRANSACT_WRITE_ITEMS}
)
DATA_METHODS: Final = WRITES | {
    Method.GET_ITEM,
    Method.QUERY,
    Method.SCAN,
    Method.BATCH_GET_ITEM,
    Method.TRANSACT_GET_ITEMS,
}
