"""The `rotate` and `rollback` subcommands of `skep secret` and `skep config`.

Both change the current version, and can wait until the services that use it are updated.
"""

from __future__ import annotations

import argparse
import re
import sys
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from skep.api.behavior_changes.v0_3 import ROTATION_WAITS
from skep.api.errors import InvalidArgument, SkepError
from skep.api.types.data.restores import RESPONSE_TIMEOUT_S, SnapshotList
from skep.api.types.deploys.contents import (
    ContentVersion,
    PlannedUpdate,
    RollbackRequest,
    RotateResponse,
    RotationPlan,
    RotationStatus,
    ServiceRotation,
    UpdateAction,
)
from skep.client.command import Command, UsageError
from skep.client.commands.project.hints import with_name_hint
from skep.client.commands.secrets.watch import WAIT_HELP, add_wait_flags, watch_rotation
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.connection.node import is_change_disabled
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.terminal import print_warning, print_warnings
from skep.process.printable import sanitize_line

_MAX_DATA_BYTES = 1000 * 1024
_ACTION_DESCRIPTIONS = {
    UpdateAction.RESTART: "{tasks} would be restarted",
    UpdateAction.SIGNAL: "{tasks} would get the new file and a signal",
    UpdateAction.SWITCH: "{tasks} would get the new file, without a signal",
    UpdateAction.NEXT_RUN: "the job would not run again; its next tasks would get this version",
    UpdateAction.REREAD: "a label names it; no task would be restarted",
}


def _add_common_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar=kind.upper(), help=f"name of the {kind}")
    add_wait_flags(parser)
    add_format_flags(parser, quiet_help="print only the services that get the version")


def _add_rotate_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    _add_common_arguments(kind, parser)
    parser.add_argument(
        "file",
        metavar="FILE",
        nargs="?" if kind == "secret" else None,
        help="the new content; - for standard input",
    )
    parser.add_argument(
        "--wait", action="store_true", help="wait for the services at any compatibility level"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="validate, and show the effects; change nothing"
    )
    parser.add_argument(
        "--expires",
        default="",
        metavar="WHEN",
        help="set the label skep.expires: a date (2030-01-31), a duration (90d) or never",
    )
    parser.add_argument(
        "--skip-canary",
        action="store_true",
        help="replace all tasks without the steps of a rollout, as after a leak",
    )
    parser.set_defaults(variable=None)
    if kind == "secret":
        parser.add_argument(
            "--variable",
            metavar="NAME",
            help="change only this variable of a .env secret; FILE has its value",
        )


def _rotate(kind: str, args: argparse.Namespace) -> int:
    target = [f"{kind}s", args.name]
    if args.variable is not None:
        # The name becomes part of a path, which is logged, so NAME=VALUE must not be sent.
        if args.file is None or not re.fullmatch(r"\w[\w.\[\]-]*", args.variable):
            raise UsageError("--variable takes only a name: give the value as FILE, or - for stdin")
        target += ["variables", args.variable]
    api = connect(args)
    data = None if args.file is None else read_content(args.file)
    body = ContentVersion(Data=data, Expires=args.expires, SkipCanary=args.skip_canary)
    if args.dry_run:
        _print_plan(args, api.post(api_path(*target, "plan"), RotationPlan, body=body))
        return ExitCode.OK
    # Probe for support first: release 0.2 would only return a confusing "empty content" error.
    if args.file is None:
        api.call("GET", api_path(f"{kind}s", args.name, "versions"))
    result = api.post(api_path(*target, "rotate"), RotateResponse, body=body)
    if args.expires and not result.Version:
        print_warning("--expires was ignored, because the leader runs a release before 0.3.0")
    if args.skip_canary and not result.SkipsCanary:
        print_warning("--skip-canary was ignored, because the leader runs a release before 0.6.0")
    outcome = "already has this content" if result.Unchanged else "has a new version"
    if not args.wait and args.timeout is None and is_change_disabled(api, ROTATION_WAITS):
        args.detach = True
        if not args.format:  # keep stdout to one line, which scripts parse
            result = replace(result, Jobs=[], Warnings=[*result.Warnings, *_describe_jobs(result)])
    exit_code = _print_and_wait(api, args, kind, result, outcome)
    if exit_code in (ExitCode.HALTED, ExitCode.FAILED) and not result.Unchanged:
        return ExitCode.FAILED if _roll_back_password(api, args, kind, result) else exit_code
    return exit_code


def _roll_back_password(
    api: ApiClient, args: argparse.Namespace, kind: str, rotation: RotateResponse
) -> bool:
    """Undo a failed rotation if a database and its clients disagree; return whether they did."""
    status = api.get(api_path(f"{kind}s", rotation.ID, "rotation"), RotationStatus)
    # The former version would not help such a database, and this one may be a part of its repair.
    refusing = rotation.AlreadyRefusing or []
    services = (service for service in status.Services if service.Service not in refusing)
    reasons = [reason for reason in map(_explain_disagreement, services) if reason]
    if not status.IsCurrent:
        return False
    if not reasons:
        for name in refusing:
            print_warning(f"not rolling {args.name} back: {name} already refused its password")
        return False
    print_warning(f"rolling {args.name} back, since {', and '.join(reasons)}")
    path = api_path(f"{kind}s", args.name, "rollback")
    watch_rotation(api, args, kind, api.post(path, RotateResponse, body=RollbackRequest()))
    return True


def _explain_disagreement(service: ServiceRotation) -> str:
    if service.IsRefused:
        return f"{service.Service} refuses the new password"
    if service.IsLockedOut:
        return f"{service.Service} still needs the former password"
    return ""


def _add_rollback_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    _add_common_arguments(kind, parser)
    parser.add_argument(
        "--to",
        type=parse_version,
        default=0,
        metavar="VERSION",
        help=f"a number from `skep {kind} history`; by default the version before the current one",
    )


def parse_version(text: str) -> int:
    """Parse the number of a version in an argument."""
    if not text.isdecimal() or not 0 < int(text) < 2**63:
        raise argparse.ArgumentTypeError(f"{text!r} is not the number of a version")
    return int(text)


def _roll_back(kind: str, args: argparse.Namespace) -> int:
    api, path = connect(args), api_path(f"{kind}s", args.name, "rollback")
    result = api.post(path, RotateResponse, body=RollbackRequest(To=args.to))
    outcome = (
        f"is back at the content of version {result.RestoredVersion}, as version {result.Version}"
    )
    return _print_and_wait(
        api, args, kind, result, "already has this content" if result.Unchanged else outcome
    )


def _print_and_wait(
    api: ApiClient, args: argparse.Namespace, kind: str, result: RotateResponse, outcome: str
) -> int:
    """Print the services that receive the new version, and wait for their updates."""
    receivers = f"; it goes to {', '.join(result.Services) or 'no service'}"
    # The services of an earlier command may still be getting an unchanged secret.
    lines = [
        f"{args.name} {outcome}{receivers if result.Services or not result.Unchanged else ''}."
    ]
    lines += [f"{name} has the password, and changes too." for name in result.ChangedSecrets or ()]
    lines += _describe_jobs(result)
    print_object(args, result, result.Services if args.quiet else lines)
    print_warnings(result.Warnings)
    exit_code = watch_rotation(api, args, kind, result)
    if result.IsRepository:
        _try_repository(api, args.name)
    return exit_code


def _try_repository(api: ApiClient, secret: str) -> None:
    """Warn if a secret does not open its backup repository, which no task would show."""
    path, query = "/cluster/volume-snapshots", {"repository": secret}
    try:
        failures = api.get(path, SnapshotList, query=query, timeout_s=RESPONSE_TIMEOUT_S).Failures
    except SkepError as error:
        print_warning(f"the repository was not opened with this version: {error.message}")
        return
    if failures:
        print_warning(
            f"backups may now fail: {sanitize_line(failures[0], 2000)}. A new password needs "
            f"`restic key add` first, and `skep secret rollback {secret}` undoes the rotation"
        )


def _describe_jobs(result: RotateResponse) -> list[str]:
    return [
        f"The job {job} does not run again; its next tasks get this version." for job in result.Jobs
    ]


def _print_plan(args: argparse.Namespace, plan: RotationPlan) -> None:
    outcome = "already has this content, as" if plan.Unchanged else "would get"
    lines = [f"{args.name} {outcome} version {plan.Version}."]
    lines += [f"{n} has the password, and would change too." for n in plan.ChangedSecrets or ()]
    lines += [*map(_format_update, plan.Updates)] or ["No service would be updated."]
    print_object(args, plan, [update.Service for update in plan.Updates] if args.quiet else lines)
    print_warnings(plan.Warnings)


def _format_update(update: PlannedUpdate) -> str:
    tasks = f"{update.Tasks} task{'' if update.Tasks == 1 else 's'}"
    rollout = f", in a {update.Strategy} rollout" if update.Strategy else ""
    return f"{update.Service}: {_ACTION_DESCRIPTIONS[update.Action].format(tasks=tasks)}{rollout}"


def read_content(name: str, *, subject: str = "") -> bytes:
    """Read the content of a secret or config from a file, or `-`.

    Errors:  InvalidArgument, which has `subject`, if that is set, in place of the file's name.
    """
    try:
        with sys.stdin.buffer if name == "-" else Path(name).open("rb") as file:
            data = file.read(_MAX_DATA_BYTES + 1)
    except OSError as error:
        raise InvalidArgument(f"cannot read {subject or name}: {error.strerror}") from error
    if len(data) > _MAX_DATA_BYTES:
        raise InvalidArgument(f"{subject or name} is larger than {_MAX_DATA_BYTES} bytes")
    return data


def _define_rotate(kind: str, details: str, *examples: str) -> Command:
    return Command(
        description=f"Create a new version of a {kind} under the same name, and wait while each "
        f"service that uses the {kind} is updated by its own update settings.{details}\n\n"
        f"{WAIT_HELP}",
        examples=examples,
        add_arguments=partial(_add_rotate_arguments, kind),
        run=with_name_hint(kind, partial(_rotate, kind)),
    )


def _define_rollback(kind: str, name: str) -> Command:
    return Command(
        description=f"Make an earlier version of a {kind} current again, under a new number, and "
        "wait while the services are updated. It skips the steps of a canary, and returns to a "
        f"version that has failed only with --to.\n\n{WAIT_HELP}",
        examples=(f"skep {kind} rollback {name}", f"skep {kind} rollback {name} --to 3"),
        add_arguments=partial(_add_rollback_arguments, kind),
        run=with_name_hint(kind, partial(_roll_back, kind)),
    )


SECRET = _define_rotate(
    "secret",
    " Without FILE, a generated secret is regenerated, and a secret from Vault or a driver is "
    "fetched again.",
    "skep secret rotate db-password password.txt",
    "openssl rand -hex 32 | skep secret rotate session-key -",
    "skep secret rotate --dry-run db-password password.txt",
    "skep secret rotate --variable STRIPE_KEY shop_settings key.txt",
)
CONFIG = _define_rotate("config", "", "skep config rotate nginx-conf nginx.conf")
SECRET_ROLLBACK = _define_rollback("secret", "db-password")
CONFIG_ROLLBACK = _define_rollback("config", "nginx-conf")
