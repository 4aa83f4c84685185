"""The account of a cluster, as a setting and as a part of the cluster's identity. Pure.

Invariant: stores, nodes, routers and cache nodes reject a different account, even in releases that predate accounts.
This holds because the account is part of the cluster id, and all of them reject a different cluster id.
"""

from typing import Annotated, Final

from pydantic import BeforeValidator

from dynamo.arns import ACCOUNT_PATTERN, DEFAULT_ACCOUNT
from topology.settings.functions import must_be

_SEPARATOR: Final = "-account-"

# Without quotes, YAML reads most account ids as numbers.
AccountId = Annotated[str, must_be(ACCOUNT_PATTERN.fullmatch, "12 digits, such as 111122223333"), BeforeValidator(str)]


def qualified(identity: str, account_id: str) -> str:
    """Append the account id to a cluster id or region token, unless it is the default account."""
    return identity if account_id == DEFAULT_ACCOUNT else f"{identity}{_SEPARATOR}{account_id}"


def account_in(cluster_id: str) -> str:
    """The account that a cluster id was qualified with."""
    _, separator, account_id = cluster_id.rpartition(_SEPARATOR)
    return account_id if separator and ACCOUNT_PATTERN.fullmatch(account_id) else DEFAULT_ACCOUNT
