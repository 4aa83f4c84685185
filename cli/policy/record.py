"""`trizone policy record`: print the least-privilege policy for a program's requests, or check a policy against them.

Invariant: an incomplete recording never yields a policy or a passed check.
"""

import json
import os
import re
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from access.aws_only import with_aws_only_needs
from access.callers import Context, Need, Principal
from access.least_privilege import compare, policy_for, relocate, to_terraform
from cli.console import note, say
from cli.options import DataOption
from cli.policy.inputs import ContextOption, default_context, parse_context, user_with_policies
from cli.policy.recorder import Recorded, Recorder, run_program
from dynamo.arns import use_account
from local.base.errors import EXIT_FAILED, CommandError, usage_error
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.clock import SystemClock
from runtime.texts import printable


class Format(StrEnum):
    JSON = "json"
    TERRAFORM = "terraform"


def record(
    command: Annotated[list[str], typer.Argument(metavar="COMMAND", help="Program and its arguments, after `--`.")],
    output: Annotated[Path | None, typer.Option(metavar="FILE", help="Write the policy to this file.")] = None,
    output_format: Annotated[Format, typer.Option("--format", help="Format of the policy.")] = Format.JSON,
    check: Annotated[
        list[Path] | None, typer.Option(metavar="FILE", help="Fail if these policies lack a permission.")
    ] = None,
    account: Annotated[str, typer.Option(metavar="ID", help="Account to put in ARNs, or *.")] = "",
    region: Annotated[str, typer.Option(metavar="NAME", help="Region to put in ARNs, or *.")] = "",
    leading_keys: Annotated[
        bool, typer.Option("--leading-keys", help="Also restrict partition keys to the recorded values or prefixes.")
    ] = False,
    attributes: Annotated[
        bool, typer.Option("--attributes", help="Also restrict attributes to the recorded names.")
    ] = False,
    context: ContextOption = None,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Run a program against the cluster and print the least-privilege IAM policy for its requests.

    The AWS variables give the program its endpoint and credentials. If it fails, its exit code is passed on.

    Example: trizone policy record -- python app.py
    Example: trizone policy record --format terraform --output iam.tf -- pytest
    Example: trizone policy record --check policy.json -- pytest
    """
    _validate(account, region, output)
    is_printing = output is None and not check
    if check and output is None and (leading_keys or attributes or output_format != Format.JSON):
        raise usage_error("--check alone writes no policy", "add --output, or remove the options that shape the policy")
    if context and not check:
        raise usage_error("--context applies only to --check", "remove it, or add --check FILE")
    given = parse_context(context)
    folder = ClusterFolder(data)
    recorded_account = folder.account_id()
    # Read and check the policies in the account that `--account` names, which may differ from the cluster's.
    checked_account = recorded_account if account in ("", "*") else account
    use_account(checked_account)
    principal = user_with_policies(check, given) if check else None

    recorder = Recorder(folder)
    try:
        exit_code = run_program(command, recorder.start(os.environ), output_to_stderr=is_printing)
    finally:
        recorded = recorder.finish()
    _require_complete(recorded, exit_code, principal)
    if exit_code:
        note(f"warning: {command[0]} ended with exit code {exit_code}; only the requests that it sent are covered")

    if folder.settings().dax.nodes:
        note("warning: requests through DAX are not recorded; add their dax: and dynamodb: permissions yourself")

    use_account(recorded_account)
    needs = relocate(with_aws_only_needs(recorded.needs), account=account, region=region)
    use_account(checked_account)
    if output is not None or is_printing:
        if recorded.has_dropped_context:
            note("warning: too many distinct keys and attributes were used, so some conditions are left out")
        document = policy_for(needs, leading_keys=leading_keys, attributes=attributes)
        _write(to_terraform(document) if output_format == Format.TERRAFORM else json.dumps(document, indent=2), output)
    if principal is not None and not _check(principal, needs, given, account):
        exit_code = exit_code or EXIT_FAILED
    raise typer.Exit(exit_code)


def _validate(account: str, region: str, output: Path | None) -> None:
    """Reject invalid options before running the program, which may take a long time."""
    if not re.fullmatch(r"[0-9]{12}|\*|", account):
        raise usage_error(f"--account {account!r} is not an account id", "pass 12 digits, or '*'")
    if not re.fullmatch(r"[a-z0-9-]*|\*", region):
        raise usage_error(f"--region {region!r} is not a region", "pass a name such as eu-west-1, or '*'")
    if output is not None and (output.is_dir() or not os.access(output if output.exists() else output.parent, os.W_OK)):
        raise usage_error(f"cannot write to {output}", "pass --output a file in an existing, writable directory")


def _require_complete(recorded: Recorded, exit_code: int, checked: Principal | None) -> None:
    gaps = list(recorded.gaps)
    if recorded.has_dropped_context and checked is not None and any(policy.keys for policy in checked.policies):
        gaps.append("too many distinct keys and attributes were used to check conditions; record a shorter run")
    if gaps:
        message = "\n".join(["the recording is incomplete, so there is no result", *map(printable, gaps)])
        raise CommandError(message, hint="run the command again", exit_code=exit_code or EXIT_FAILED)
    if not recorded.needs:
        hint = "make sure that the program takes its endpoint and credentials from the AWS environment variables"
        message = "no request that needs a permission was recorded"
        if exit_code:
            message, hint = f"{message}, and the program ended with exit code {exit_code}", ""
        raise CommandError(message, hint=hint, exit_code=exit_code or EXIT_FAILED)


def _write(text: str, output: Path | None) -> None:
    if output is None:
        typer.echo(text.encode())
    else:
        output.write_text(text + "\n", encoding="utf-8")
        note(f"wrote the policy to {output}")


def _check(principal: Principal, needs: list[Need], given: Context, account: str) -> bool:
    """Print how the policies differ from the recorded permissions, and return whether they allow all of them."""
    now_ms = SystemClock().wall_ms()
    # All recorded resources are in one account, including those whose ARN has no account.
    keys = {**({"aws:resourceaccount": (account,)} if account else {}), **given}
    comparison = compare(principal, needs, lambda need: {**default_context(need, now_ms), **keys})
    for need, explanation in comparison.missing:
        say(printable(f"missing: {need.action} on {need.resource}"))
        for line in explanation.splitlines():
            if not line.startswith("no "):
                say(printable(f"  {line}"))
    for label, name in comparison.unused:
        say(printable(f"unused: {name} in {label}"))
    for label, name, actions in comparison.wildcards:
        say(printable(f"broad: {name} in {label} was used only for {', '.join(actions)}"))
    count = len(comparison.missing)
    if count:
        say(f"check failed: {count} {'permission is' if count == 1 else 'permissions are'} missing")
    else:
        say("check passed: every recorded request is allowed")
    return not count
