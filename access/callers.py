"""The caller of a request, and the permissions that a request needs."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from dynamo.arns import own_account, root_arn

if TYPE_CHECKING:
    from access.policy import Policy
    from access.recording import Recording
    from access.sessions import Grant

# Condition keys in lower case, with their values. An absent key is left out.
Context = Mapping[str, tuple[str, ...]]


@dataclass(frozen=True, slots=True, eq=False)
class Principal:
    """The root user, a user, or a session of a role."""

    arn: str
    user_id: str
    # Empty unless this is a user.
    user_name: str = ""
    # Empty unless this is a role session.
    role_arn: str = ""
    tags: Mapping[str, str] = field(default_factory=dict)
    policies: tuple[Policy, ...] = ()
    session_policy: Policy | None = None

    @property
    def is_root(self) -> bool:
        return self is ROOT


@dataclass(frozen=True, slots=True)
class Need:
    """One permission that a request needs, with the condition keys that describe this part of the request."""

    action: str
    resource: str
    context: Context = field(default_factory=dict)
    # Condition keys whose value is unknown. A condition on such a key is true in a Deny and false in an Allow.
    open_keys: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, eq=False)
class Caller:
    """A principal and the context of its connection. It is replaced whenever the access file changes."""

    principal: Principal
    # The condition keys of the connection and the credentials, such as aws:SourceIp and aws:TokenIssueTime.
    context: Context = field(default_factory=dict)
    endpoint_policy: Policy | None = None
    # Set while `trizone policy record` collects this caller's needs.
    recording: Recording | None = None
    # False on a cluster without an access file, where needs are only recorded.
    is_checked: bool = True
    # The grant behind the caller's credentials. None if no signature was checked.
    grant: Grant | None = None
    # The authorizer's cache of decisions that depend on no condition.
    decisions: dict[object, object] = field(default_factory=dict)


class _Root(Principal):
    """The root user. Its ARN and id are computed on access, because the account id is not known at import time."""

    user_name = role_arn = ""
    tags = MappingProxyType({})
    policies = ()
    session_policy = None

    def __init__(self) -> None:
        pass

    @property
    def arn(self) -> str:
        return root_arn()

    @property
    def user_id(self) -> str:
        return own_account()


ROOT: Final[Principal] = _Root()
# The caller for internal jobs, and for all clients if there is no access file. Its needs are never computed.
UNRESTRICTED: Final = Caller(ROOT, is_checked=False)
# The caller of a request whose signature has not been checked yet. It is denied everything.
NOBODY: Final = Caller(Principal("", ""))
