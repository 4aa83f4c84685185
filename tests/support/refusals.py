"""The one way to expect a refusal, whether it comes from a boto3 client, a module or the `trizone` command.

assert refusal(dynamodb.get_item, TableName="absent", Key=key) == ("ResourceNotFoundException", NOT_FOUND)
assert refusal(parse, "SELECT").validation_message == "Statement wasn't well formed, can't be processed"
assert "no such node" in refusal(run_trizone, "node", "drain", "n9").usage_message
with refused("KMSInvalidStateException", "is pending deletion"):
    kms.enable_key(KeyId=key_id)
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dynamo.errors import DynamoError
from local.base.errors import EXIT_USAGE, CommandError


@dataclass(eq=False)
class Refusal:
    """An API error code or a command's exit code, and the message. It is equal to the pair `(code, message)`."""

    code: str | int = ""
    message: str = ""
    # The exception, for further details such as `response` or `hint`.
    error: Any = field(default=None, repr=False)

    def __eq__(self, other: object) -> bool:
        return tuple(self) == (tuple(other) if isinstance(other, Refusal) else other)

    def __iter__(self) -> Iterator[Any]:
        return iter((self.code, self.message))

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"

    @property
    def validation_message(self) -> str:
        """The message, after checking that the error is a ValidationException."""
        assert self.code == "ValidationException", self
        return self.message

    @property
    def usage_message(self) -> str:
        """The message, after checking that the command reported incorrect usage."""
        assert self.code == EXIT_USAGE, self
        return self.message


@contextmanager
def refused(code: str | int | None = None, message_part: str = "", *, http_status: int = 400) -> Iterator[Refusal]:
    """Expect the block to be refused. The yielded object is filled in when the block ends.

    `http_status` is checked for errors that a boto3 client received.
    """
    found = Refusal()
    with pytest.raises((ClientError, DynamoError, CommandError)) as raised:
        yield found
    error = found.error = raised.value
    if isinstance(error, ClientError):
        found.code, found.message = error.response["Error"]["Code"], error.response["Error"]["Message"]
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == http_status, found
    elif isinstance(error, DynamoError):
        found.code, found.message = error.code, error.message
    else:
        found.code, found.message = error.exit_code, str(error)
    assert code in (None, found.code), found
    assert message_part in found.message, found


def refusal(call: Callable[..., object], /, *arguments: Any, http_status: int = 400, **keywords: Any) -> Refusal:
    """Call the function, and return how it was refused. For `run_trizone`, the message is the standard error."""
    with refused(http_status=http_status) as found:
        result: Any = call(*arguments, **keywords)
        if hasattr(result, "err") and result.code != 0:
            raise CommandError(result.err, exit_code=result.code)
    return found
