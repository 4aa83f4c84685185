"""Parses and applies the FilterSpecification of an export. Pure.

The router validates it and the worker applies it. Invariant: it is evaluated like a Query if it has a key condition,
and like a Scan otherwise.
"""

from typing import Final

import orjson

from dynamo.errors import validation
from dynamo.expressions import Bindings, matches, project
from dynamo.keys import KeySchema
from dynamo.queries.filters import check_filter_keys, check_key_paths
from dynamo.queries.layout import table_layout
from dynamo.queries.ranges import KeyRange
from dynamo.queries.start_keys import query_range
from dynamo.records import record_json
from dynamo.values import Item, decode_item
from router.operations.parameters import ParameterNames
from router.operations.range_request import RangeRequest
from runtime.json_type import Json

# The filter is stored in the job's item, which limits its size.
FILTER_BYTES_MAX: Final = 64 << 10
_PARAMETERS: Final = ParameterNames(("ProjectionExpression", "FilterExpression", "KeyConditionExpression"), ())


class ExportFilter:
    def __init__(self, specification: Json, key_schema: KeySchema) -> None:
        """Parse the specification. Raises ValidationException."""
        encoded = orjson.dumps(specification)
        if len(encoded) > FILTER_BYTES_MAX:
            raise validation(f"FilterSpecification must not be larger than {FILTER_BYTES_MAX} bytes in Trizone")
        _PARAMETERS.check_combination(specification)
        # Parse a copy, because values are canonicalized in place.
        self._read = read = RangeRequest(orjson.loads(encoded))
        read.read_expressions(len(encoded))
        self._bindings = Bindings(read.names, read.values)
        self.projects = read.projection is not None
        self.keys = KeyRange(b"", b"")
        if read.key_conditions is not None:
            layout = table_layout(key_schema)
            self.keys = query_range(read.key_conditions, layout, None, backward=False)
            if read.filter is not None:
                check_filter_keys(read.filter, read.names, layout)
        for expression in (read.projection, read.filter):
            if expression is not None:
                check_key_paths(expression.paths, read.names, key_schema, ())

    def accepts(self, record: bytes) -> bool:
        condition = self._read.filter
        return condition is None or matches(condition, decode_item(record_json(record)), self._bindings)

    def image(self, record: bytes) -> Item:
        item, projection = decode_item(record_json(record)), self._read.projection
        return item if projection is None else project(projection, item, self._bindings)
