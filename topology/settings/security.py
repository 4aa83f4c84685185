"""The sections of cluster.yaml for encryption at rest, KMS, access control and private links.

Invariant: key files, addresses and credentials come from the settings, never from a request.
"""

from typing import Annotated, Final, Literal

from pydantic import Field, StringConstraints

from runtime.origins import ANY, is_pattern
from topology.settings.functions import Credential, Endpoint, is_path, must_be
from topology.settings.values import Section, SparseSection

_DAY_MS: Final = 24 * 3600 * 1000


def _is_key_file(text: str) -> bool:
    return not text or (is_path(text) and text.startswith(("/", "~/")))


# Empty: not set. `trizone up` makes a relative path absolute, starting from the directory of the settings file.
_OptionalPath = Annotated[str, must_be(lambda text: not text or is_path(text), "a path")]
_Port = Annotated[int, Field(ge=0, le=65535)]


class SecuritySettings(SparseSection):
    encryption: Literal["requested", "all"] = "requested"
    root_key_file: Annotated[str, must_be(_is_key_file, "an absolute path, or one that starts with ~/")] = ""
    # Users, roles, access keys and policies. If it is set, signatures are checked and policies are enforced.
    access_file: _OptionalPath = ""
    # The directory that `trizone certs` writes. If it is set, every port uses TLS.
    certificates: _OptionalPath = ""
    # The web pages that may call the cluster, besides those on this machine.
    allowed_origins: tuple[Annotated[str, must_be(is_pattern, "an origin such as https://example.com")], ...] = ()

    omitted_keys = ("access_file", "certificates", "allowed_origins")

    @property
    def origins(self) -> tuple[str, ...]:
        """The origins in effect. With an access file, the default is all, because requests need a signature."""
        return self.allowed_origins or ((ANY,) if self.access_file else ())


class PrivateLink(Section):
    """A listener of one router for the clients of one private network."""

    # The value of aws:SourceVpce.
    name: Annotated[str, StringConstraints(pattern=r"^[a-z0-9-]{1,32}$")]
    # Empty: the first router.
    router: Annotated[str, StringConstraints(pattern=r"^[a-z0-9-]{0,32}$")] = ""
    host: Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9.:_-]{1,253}$")]
    http_port: Annotated[int, Field(ge=1, le=65535)]
    # 0: the link has no port for the SDK.
    grpc_port: _Port = 0
    # The authority that signs the certificates of the link's clients.
    client_ca_file: Annotated[str, must_be(is_path, "a path")]
    # Empty: the router's own certificate and key.
    cert_file: _OptionalPath = ""
    key_file: _OptionalPath = ""
    # The endpoint policy. Empty: the link itself restricts nothing.
    policy_file: _OptionalPath = ""
    connections_max: Annotated[int, Field(ge=1, le=1_000_000)] = 1024
    # 0: no limit.
    requests_per_s: Annotated[int, Field(ge=0, le=10_000_000)] = 0


class KmsSettings(Section):
    """The KMS that holds the keys of tables: the built-in one, or the one at `endpoint`."""

    endpoint: Endpoint = ""
    access_key_id: Credential = "local"
    secret_access_key: Credential = Field(default="local", repr=False)
    credential_chain: bool = False
    check_interval_ms: Annotated[int, Field(ge=100, le=_DAY_MS)] = 300_000
    archive_after_ms: Annotated[int, Field(ge=100, le=365 * _DAY_MS)] = 7 * _DAY_MS
    day_ms: Annotated[int, Field(ge=10, le=_DAY_MS)] = _DAY_MS
