"""The request rate of a private link, shared by its HTTP port and its SDK port."""

from collections.abc import Callable

from dynamo.errors import DynamoError


class RateLimit:
    """A token bucket that holds one second of requests."""

    def __init__(self, requests_per_s: int, now_s: Callable[[], float]) -> None:
        self._rate = float(requests_per_s)
        self._now_s = now_s
        self._tokens = self._rate
        self._filled_at_s = now_s()

    def take(self) -> bool:
        """Take a token for one request. Returns False if the request exceeds the rate."""
        now_s = self._now_s()
        self._tokens = min(self._rate, self._tokens + (now_s - self._filled_at_s) * self._rate)
        self._filled_at_s = now_s
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


def rate_exceeded() -> DynamoError:
    """Return the error for a request that exceeds a link's rate. AWS clients retry it with backoff."""
    return DynamoError("ThrottlingException", "Rate of requests exceeds the limit of this private link")
