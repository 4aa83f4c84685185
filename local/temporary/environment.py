"""The environment in which a program's AWS clients reach a temporary cluster instead of AWS. Pure."""

from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from local.security.credentials import ANY_KEY
from local.seed.remembered import environment_region

# These would select other credentials or another endpoint, or are left over from another cluster.
REMOVED: Final = frozenset(
    {
        "AWS_PROFILE",
        "AWS_DEFAULT_PROFILE",
        "AWS_SESSION_TOKEN",
        "AWS_SECURITY_TOKEN",
        "AWS_CREDENTIAL_EXPIRATION",
        "TRIZONE_TLS",
        "TRIZONE_DAX_ENDPOINT",
        "TRIZONE_DAX_ENDPOINTS",
        "TRIZONE_TEST_ENDPOINTS",
    }
)
# These override the same settings in ~/.aws/config. The SDKs refuse FIPS and dual-stack with a custom endpoint.
_SWITCHED_OFF: Final = ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT")
_ENDPOINTS: Final = ("AWS_ENDPOINT_URL_DYNAMODB", "AWS_ENDPOINT_URL_DYNAMODB_STREAMS")
_CREDENTIALS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_REGIONS: Final = ("AWS_REGION", "AWS_DEFAULT_REGION")


def redirected(
    environment: Mapping[str, str], cluster: Mapping[str, str], *, host: str, keeps_region: bool
) -> dict[str, str]:
    """Return `environment` with the variables in `cluster` added. The cluster's routers are at `host`.

    Set `keeps_region` if the cluster serves every region. A region that is set in `environment` is then kept.
    """
    result = {name: value for name, value in environment.items() if name not in REMOVED} | dict(cluster)
    result |= dict.fromkeys(_SWITCHED_OFF, "false") | dict.fromkeys(_ENDPOINTS, cluster["AWS_ENDPOINT_URL"])
    if ca_file := cluster.get("AWS_CA_BUNDLE"):
        # The SDK for JavaScript does not read AWS_CA_BUNDLE.
        result["NODE_EXTRA_CA_CERTS"] = ca_file
    region = environment_region(environment)
    if region and keeps_region:
        result |= dict.fromkeys(_REGIONS, region)
    return _without_proxy(result, host)


def with_other_services(environment: Mapping[str, str], inherited: Mapping[str, str], url: str) -> dict[str, str]:
    """Change a result of `redirected`, so that only DynamoDB and its streams reach the cluster, and the rest `url`.

    The emulator there may check the key in `inherited`, so that key is kept unless the cluster checks it too.
    """
    result = {**environment, "AWS_ENDPOINT_URL": url, "TRIZONE_OTHER_SERVICES": url}
    if result["AWS_SECRET_ACCESS_KEY"] == ANY_KEY.secret and all(map(inherited.get, _CREDENTIALS)):
        result |= {name: inherited[name] for name in _CREDENTIALS}
    return _without_proxy(result, urlsplit(url).hostname or "")


def _without_proxy(environment: dict[str, str], host: str) -> dict[str, str]:
    result = dict(environment)
    if any(name.lower() in ("http_proxy", "https_proxy", "all_proxy") for name in environment):
        for name, other in (("no_proxy", "NO_PROXY"), ("NO_PROXY", "no_proxy")):
            direct = environment.get(name) or environment.get(other)
            result[name] = direct if direct == "*" else f"{direct},{host}" if direct else host
    return result
