"""`trizone policy test`: decide one permission with the routers' evaluator, without sending a request."""

import json
import re
from collections.abc import Callable, Mapping
from functools import cache, partial
from pathlib import Path
from typing import Annotated, Final

import typer

from access.accounts import Accounts, load_accounts
from access.callers import ROOT, Context, Need, Principal
from access.evaluation import Decision, denial_message, evaluate, evaluate_trust, principal_key
from access.keys import session_keys
from access.policy import Policy
from cli.console import say
from cli.options import DataOption, JsonOption
from cli.policy.inputs import (
    ContextOption,
    default_context,
    parse_context,
    principal_tags,
    read_file,
    read_policy,
    user_with_policies,
    warn_about,
)
from dynamo.arns import canonical_arn, table_arn, use_account
from local.base.errors import EXIT_FAILED, unknown_name, usage_error
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.start.options import checked_account
from router.http.authorization import DEFAULT_REGION
from runtime.clock import SystemClock
from runtime.texts import printable
from topology.settings.cluster import ClusterSettings

_ACTION: Final = re.compile(r"([A-Za-z0-9-]+:)?[A-Za-z0-9]+")


def simulate(
    action: Annotated[str, typer.Argument(metavar="ACTION", help="Action, such as GetItem or kms:Decrypt.")],
    resource: Annotated[str, typer.Argument(metavar="RESOURCE", help="ARN, table name, TABLE/index/NAME, or *.")],
    user: Annotated[str, typer.Option(metavar="NAME", help="Test this user of the access file.")] = "",
    role: Annotated[str, typer.Option(metavar="NAME", help="Test a session of this role.")] = "",
    root: Annotated[bool, typer.Option("--root", help="Test the root user.")] = False,
    policy: Annotated[
        list[Path] | None, typer.Option(metavar="FILE", help="Test a user who has only these policy files.")
    ] = None,
    resource_policy: Annotated[Path | None, typer.Option(metavar="FILE", help="Policy of the resource.")] = None,
    link: Annotated[str, typer.Option(metavar="NAME", help="Private link that the request arrives on.")] = "",
    context: ContextOption = None,
    access_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Access file to use instead of the cluster's.")
    ] = None,
    account_id: Annotated[
        str | None, typer.Option(metavar="ID", help="AWS account to test in (default: the cluster's).")
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Show whether an action is allowed, and which statement or condition decides it.

    The cluster does not have to be running. The exit code is 1 if the action is denied.

    Example: trizone policy test GetItem orders --user alice
    Example: trizone policy test Query orders/index/by-day --policy app.json
    """
    if [bool(user), bool(role), root, bool(policy)].count(True) != 1:
        raise usage_error("expected exactly one principal", "pass one of --user, --role, --root and --policy")
    folder, given = ClusterFolder(data), parse_context(context)
    use_account(folder.account_id() if account_id is None else checked_account(account_id))
    uses_cluster = link or (access_file is None and (user or role))
    settings = folder.settings() if uses_cluster else None
    need = _need(action, resource, (settings.regions.own if settings else "") or DEFAULT_REGION)
    accounts, now_ms = cache(partial(_accounts, access_file, folder)), SystemClock().wall_ms()
    if user:
        principal = _find("user", user, accounts().users)
    elif role:
        principal = _find("role", role, accounts().roles).session("test", tags=principal_tags(given))
    else:
        principal = user_with_policies(policy, given) if policy else ROOT
    _refuse_principal_keys(principal, given)

    is_tls = settings is None or bool(settings.security.certificates)
    keys = default_context(need, now_ms, is_tls=is_tls) | (session_keys(now_ms) if role else {})
    keys |= {**({"aws:sourcevpce": (link,)} if link else {}), **given}
    endpoint = _endpoint_policy(settings, link) if settings and link else None
    if need.action.lower() in ("sts:assumerole", "sts:tagsession"):
        attached: Policy | None
        attached = trust = _trust_policy(need, resource_policy, accounts)
        decision = evaluate_trust(principal, need, keys, trust, endpoint_policy=endpoint)
    else:
        attached = read_policy(resource_policy, "resource") if resource_policy else None
        decision = evaluate(principal, need, keys, resource_policy=attached, endpoint_policy=endpoint)
    absent = _absent_keys(principal, need, keys, [*principal.policies, attached, endpoint])
    _report(principal, need, decision, absent, as_json=as_json)
    if not decision.is_allowed:
        raise typer.Exit(EXIT_FAILED)


def _need(action: str, resource: str, region: str) -> Need:
    if not _ACTION.fullmatch(action):
        raise usage_error(f"{action!r} is not an action", "name one action, such as GetItem or kms:Decrypt")
    action = action if ":" in action else f"dynamodb:{action}"
    if resource == "*" or resource.startswith("arn:"):
        return Need(action, canonical_arn(resource))
    if not action.lower().startswith("dynamodb:"):
        raise usage_error(f"{resource!r} is not an ARN", "only DynamoDB actions take a table name; pass an ARN or '*'")
    return Need(action, table_arn(region, resource.removeprefix("table/")))


def _accounts(access_file: Path | None, folder: ClusterFolder) -> Accounts:
    path = access_file or folder.settings().security.access_file
    if not path:
        hint = "pass --access-file or --policy, or start the cluster with --secure"
        raise usage_error("this cluster has no access file, and so no users or roles", hint)
    accounts = read_file(Path(path), load_accounts)
    warn_about(accounts.policies)
    return accounts


def _find[Named](kind: str, name: str, known: Mapping[str, Named]) -> Named:
    if not known:
        raise usage_error(f"{kind} {name!r} not found in this cluster, which has no {kind}s", f"define the {kind}")
    if name not in known:
        raise unknown_name(kind, name, sorted(known))
    return known[name]


def _endpoint_policy(settings: ClusterSettings, name: str) -> Policy | None:
    link = _find("private link", name, {one.name: one for one in settings.private_links})
    return read_policy(Path(link.policy_file), "endpoint") if link.policy_file else None


def _trust_policy(need: Need, given: Path | None, accounts: Callable[[], Accounts]) -> Policy:
    if given is not None:
        return read_policy(given, "trust")
    roles = {role.arn: role for role in accounts().roles.values()}
    return _find("role", need.resource, roles).trust_policy


def _refuse_principal_keys(principal: Principal, given: Context) -> None:
    for key, values in given.items():
        if principal_key(principal, key) not in (None, values):
            hint = "remove it; --policy allows aws:username, aws:userid and aws:PrincipalTag/KEY, and --role the last"
            raise usage_error(f"--context cannot change {key}, which comes from the principal", hint)


def _absent_keys(principal: Principal, need: Need, keys: Context, policies: list[Policy | None]) -> list[str]:
    """Return the condition keys that the action's statements use but the simulated request does not set."""
    covering = tuple(one for policy in policies if policy for one in policy.statements_for(need.action))
    mentioned = Policy("", covering).keys - {"aws:resourceaccount", *keys}
    return sorted(key for key in mentioned if principal_key(principal, key) is None)


def _report(principal: Principal, need: Need, decision: Decision, absent: list[str], *, as_json: bool) -> None:
    if as_json:
        result = {
            "allowed": decision.is_allowed,
            "principal": principal.arn,
            "action": need.action,
            "resource": need.resource,
            "explicit_deny": decision.is_explicit,
            "explanation": decision.explanation,
            "message": None if decision.is_allowed else denial_message(principal, need, decision),
            "absent_keys": absent,
        }
        typer.echo(json.dumps(result, indent=2))
        return
    verdict = "allowed" if decision.is_allowed else "denied"
    say(printable(f"{verdict}: {need.action} on {need.resource} for {principal.arn}"))
    for line in decision.explanation.splitlines():
        say(printable(f"  {line}"))
    if absent:
        say(printable(f"  evaluated as absent (set them with --context): {', '.join(absent)}"))
