"""A request as the operations see it, without HTTP. It records its responses."""

from typing import Any

import orjson
from refusals import Refusal

from access.callers import UNRESTRICTED, Caller
from dynamo.errors import DynamoError
from router.counts import Subject
from router.operations.registry import target_of

REGION = "us-east-1"


class RecordedCall:
    host = "localhost:8000"

    def __init__(self, target: str, body: object = b"", region: str = REGION, caller: Caller = UNRESTRICTED) -> None:
        self.caller = caller
        self.target = target_of(target)
        self.body = body if isinstance(body, bytes) else orjson.dumps(body)
        self.region = region
        self.metric = 0
        self.subject = Subject()
        self.catalog_confirmed = False
        self.client_write = None
        self.responses: list[object] = []
        self.raw = b""

    def succeed(self, body: bytes) -> None:
        self.raw = body
        # Some operations have an empty response body.
        self.responses.append(orjson.loads(body) if body else None)

    def fail(self, error: DynamoError) -> None:
        self.responses.append(error)

    @property
    def response(self) -> Any:
        """The only response. If that is an error, it is raised."""
        assert len(self.responses) == 1, self.responses
        if isinstance(self.responses[0], DynamoError):
            raise self.responses[0]
        return self.responses[0]

    @property
    def exception(self) -> DynamoError:
        (error,) = self.responses
        assert isinstance(error, DynamoError), error
        return error

    @property
    def error(self) -> Refusal:
        return Refusal(self.exception.code, self.exception.message)
