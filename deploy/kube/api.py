"""Calls the Kubernetes API from a pod, within the pod's namespace."""

import json
import ssl
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Final

from runtime.json_type import Json
from wire.http_client import HttpClient

TIMEOUT_S: Final = 10.0
_GROUPS: Final = {"statefulsets": "apis/apps/v1", "poddisruptionbudgets": "apis/policy/v1"}


class ApiError(Exception):
    """A request failed. `status` is the HTTP status of a refusal, or 0 if there was no valid response."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class Api:
    url: str = "https://kubernetes.default.svc"
    # The directory with the service account's token, namespace and certificate authority.
    account: Path = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    timeout_s: float = TIMEOUT_S

    def request(self, method: str, resource: str, body: Json | None = None) -> Json:
        """Send one request for a resource such as `pods/NAME`. Raises ApiError."""
        group = _GROUPS.get(resource.partition("/")[0], "api/v1")
        try:
            # The kubelet replaces the token before it expires, so read it each time.
            namespace, token = ((self.account / name).read_text().strip() for name in ("namespace", "token"))
            tls = ssl.create_default_context(cafile=self.account / "ca.crt") if self.url.startswith("https") else None
            response = HttpClient(self.url, self.timeout_s, tls=tls).request(
                method,
                f"/{group}/namespaces/{namespace}/{resource}",
                None if body is None else json.dumps(body).encode(),
                {"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
            )
            if response.status >= HTTPStatus.MULTIPLE_CHOICES:
                raise ApiError(f"{method} {resource}: {response}".strip(), response.status)
            return dict(json.loads(response.body))
        except (OSError, ValueError, TypeError) as error:
            raise ApiError(f"{method} {resource}: {error}") from error

    def find(self, resource: str) -> Json | None:
        """Return an object, or None if it does not exist. Raises ApiError."""
        try:
            return self.request("GET", resource)
        except ApiError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                return None
            raise
