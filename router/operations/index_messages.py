"""Converts the indexes of CreateTable and UpdateTable requests to catalog messages."""

from collections.abc import Sequence

import orjson

from dynamo.indexes import IndexKind
from dynamo.keys import KeyAttribute
from dynamo.requests.indexes import IndexRequest
from dynamo.vectors import VectorDefinition
from wire import catalog_pb2 as pb

_KEY_TYPES = {"S": pb.KEY_S, "N": pb.KEY_N, "B": pb.KEY_B}
_KINDS = {IndexKind.LOCAL: pb.INDEX_LOCAL, IndexKind.GLOBAL: pb.INDEX_GLOBAL}
_PROJECTIONS = {"ALL": pb.PROJECT_ALL, "KEYS_ONLY": pb.PROJECT_KEYS_ONLY, "INCLUDE": pb.PROJECT_INCLUDE}


def key_message(attribute: KeyAttribute) -> pb.KeyAttribute:
    return pb.KeyAttribute(name=attribute.name, type=_KEY_TYPES[attribute.type])


def index_message(index: IndexRequest) -> pb.Index:
    """Convert an index to a catalog message. The catalog assigns its ID and state."""
    return pb.Index(
        name=index.name,
        kind=_KINDS[index.kind],
        partition_keys=[key_message(attribute) for attribute in index.partition],
        sort_keys=[key_message(attribute) for attribute in index.sort],
        projection=_PROJECTIONS[index.projection],
        included=index.included,
        settings_json=orjson.dumps(index.settings),
        vector=None if index.vector is None else _vector_message(index.vector),
    )


def _vector_message(vector: VectorDefinition) -> pb.VectorIndex:
    return pb.VectorIndex(
        attribute=vector.attribute,
        dimensions=vector.dimensions,
        distance=vector.distance,
        schema=[key_message(attribute) for attribute in vector.schema],
        hash_name=vector.hash_name,
    )


def index_messages(indexes: Sequence[IndexRequest]) -> list[pb.Index]:
    """Convert a new table's indexes. If any is local, add the hidden index that tracks item collection sizes."""
    messages = [index_message(index) for index in indexes]
    if any(index.kind is IndexKind.LOCAL for index in indexes):
        messages.append(pb.Index(kind=pb.INDEX_COLLECTION_SIZES))
    return messages
