"""The limits on what a client may send. Input beyond them closes the connection.

They are wider than DynamoDB's limits, so that a request that is merely invalid gets DynamoDB's own error.
"""

from typing import Final

# DynamoDB's limit on the body of a request.
REQUEST_BYTES_MAX: Final = 16 * 1024 * 1024
# For the requests that are always decoded on the event loop. The largest is authorizeConnection with a session token.
SESSION_BYTES_MAX: Final = 16 * 1024
UNAUTHENTICATED_BYTES_MAX: Final = SESSION_BYTES_MAX
HELLO_BYTES_MAX: Final = 4096
# The attribute names of a valid item are smaller, even with CBOR heads. A longer list is rejected without decoding.
ATTRIBUTE_LIST_BYTES_MAX: Final = 1024 * 1024
# A request of this size is decoded within a few milliseconds. Callers decode larger ones in a thread.
INLINE_BYTES_MAX: Final = 8 * 1024

# The limit on CBOR items in a request's arguments. It applies again to the total in their nested byte strings. It
# bounds memory, because a one-byte item becomes a dict. The largest HTTP request holds about as many values.
ITEMS_MAX: Final = 2 * 1024 * 1024
# The reader scans this many items in a few milliseconds.
SCAN_STEP_ITEMS: Final = 8192
# Arrays, maps and tags around an item. Each operator of an expression adds a level, and 4 KB of text hold 1,024.
NESTING_LEVELS_MAX: Final = 1100
# Integer map keys are below this, and all other keys are text, whose hashes are randomised. A client therefore cannot
# choose keys that collide.
INTEGER_KEYS_MAX: Final = 256
# An integer, or the mantissa or exponent of a decimal. Converting it to text takes quadratic time.
NUMBER_BITS_MAX: Final = 4096
LEXICOGRAPHIC_BYTES_MAX: Final = 512
# Keys, writes or tables of one batch or transaction. DynamoDB allows 100 at most.
ACTIONS_MAX: Final = 10_000
