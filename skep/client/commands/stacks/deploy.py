"""`skep stack plan`, `deploy` and `rollback`: preview or apply a change to a whole stack.

A *hazard* is a warning that the change may cause downtime or data loss. A *blocking* hazard stops
the change until the user accepts it (hazards.py).
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import UNCHANGED_OUTAGES
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.reasons.errors import ErrorReason
from skep.api.types.gateway import GatewayStatus
from skep.api.types.hazards import HazardKind
from skep.api.types.stacks import (
    DEFAULT_DEADLINE_NS,
    DeployState,
    PlannedPhase,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackRequest,
    StackSpec,
    StackStatus,
)
from skep.client.command import Command, UsageError
from skep.client.commands.project.lookup import in_environment
from skep.client.commands.stacks.hotfix import (
    apply_hotfix_flags,
    downgrade_busy_error,
    send_when_idle,
)
from skep.client.commands.stacks.notes import add_message_flag
from skep.client.commands.stacks.secrets import (
    add_secret_flags,
    add_show_values_flag,
    check_plan_keeps_secrets,
    fetch_rollback_plan,
    redact_result,
    require_keep_secrets_support,
)
from skep.client.commands.stacks.show import add_stack_argument
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.connection.node import (
    require_flag_support,
    require_level_support,
)
from skep.client.deploy.comment import with_comment
from skep.client.deploy.environment_status import fetch_deployed_stack, format_environment
from skep.client.deploy.follow import (
    WAIT_HELP,
    add_stable_flag,
    add_wait_flags,
    watch_deploy,
)
from skep.client.deploy.format import (
    format_changes,
    format_phases,
    format_plan,
    format_rollback_plan,
    list_stopped_services,
)
from skep.client.deploy.report import report_notes
from skep.client.deploy.request import add_spec_arguments, build_request
from skep.client.deploy.send import (
    add_accept_flag,
    report_stops,
    report_unenforced,
    send_confirmed,
)
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.hazards import merge_hazards, print_hazards
from skep.client.output.terminal import print_error, print_lines, print_warnings
from skep.client.waiting import is_transient, parse_seconds

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack
    from skep.client.deploy.promotion import Promotion

_FLAGS_SINCE_0_4 = ("message", "commit", "replace", "skip_canary", "now")


def _add_progress_arguments(parser: argparse.ArgumentParser) -> None:
    add_message_flag(parser)
    parser.add_argument(
        "--deadline",
        type=parse_seconds,
        default=DEFAULT_DEADLINE_NS / 1e9,
        metavar="DURATION",
        help="roll back after this long without progress (default: 10m)",
    )
    parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the result")
    # Accept docker's spellings, so that existing scripts keep working.
    for flag, action in (("--detach=true", "store_true"), ("--detach=false", "store_false")):
        parser.add_argument(
            flag, dest="detach", action=action, default=False, help=argparse.SUPPRESS
        )
    add_wait_flags(parser)
    add_format_flags(parser, quiet_help="print only hazards, warnings and failures")


def _add_plan_arguments(parser: argparse.ArgumentParser) -> None:
    add_spec_arguments(parser)
    parser.add_argument(
        "--detailed-exitcode", action="store_true", help="exit with 7 if there are changes"
    )
    parser.add_argument(
        "--fail-on-hazards",
        action="store_true",
        help="exit with 1 if there is a blocking hazard that --accept does not name",
    )
    add_format_flags(parser, quiet_help="print only the plan's id, for `deploy --plan`")


def _plan(args: argparse.Namespace) -> int:
    api = connect(args)
    request, loaded, builds, _ = build_request(api, args)
    request = apply_hotfix_flags(request, args)
    args.comment.record_request(api, request, loaded.private)
    require_flag_support(api, _list_flags_since_0_4(args))
    if args.fail_on_hazards:
        require_level_support(api, CompatibilityLevel.V0_5, "--fail-on-hazards")
    plan = api.post(api_path("stacks", request.Spec.Name, "plan"), StackPlan, body=request)
    plan = downgrade_busy_error(plan, args)
    if args.restore_secrets is False:
        check_plan_keeps_secrets(plan)
    plan = replace(plan, Hazards=merge_hazards(plan.Hazards, loaded.hazards))
    plan = redact_result(builds.describe(plan) if builds else plan, args, loaded)
    print_hazards(plan.Hazards)
    print_warnings(plan.Warnings)
    plan = args.comment.result = report_notes(plan, request, args)
    _print_phases(args, plan.Phases)
    print_object(args, plan, [plan.ID] if args.quiet else format_plan(plan))
    if plan.Errors:
        raise SkepError(
            "\n  ".join([f"a deploy of stack {plan.Stack} would be refused:", *plan.Errors])
        )
    report_stops(args, plan)
    return ExitCode.CHANGES if plan.Changes and args.detailed_exitcode else ExitCode.OK


def _print_phases(args: argparse.Namespace, phases: Sequence[PlannedPhase]) -> None:
    """Print the phases to stderr, since scripts written for 0.3.0 parse stdout for the changes."""
    if not args.quiet and not args.format:
        print_lines(format_phases(phases), sys.stderr)


def _add_deploy_arguments(parser: argparse.ArgumentParser) -> None:
    add_spec_arguments(parser)
    parser.add_argument(
        "--plan", metavar="ID", help="deploy only if the changes still match this plan"
    )
    _add_progress_arguments(parser)
    add_stable_flag(parser)


def _deploy(args: argparse.Namespace) -> int:
    if args.plan == "":  # an unset shell variable must not disable the plan check
        raise UsageError("--plan needs the id that `skep stack plan -q` prints")
    if args.until_stable and args.detach:
        raise UsageError("--until-stable waits, so --detach excludes it")
    api = connect(args)
    request, loaded, builds, promotion = build_request(api, args)
    request = replace(request, Deadline=round(args.deadline * 1e9), PlanID=args.plan or "")
    request = apply_hotfix_flags(replace(request, Message=args.message), args)
    args.comment.record_request(api, request, loaded.private)
    if builds is not None:
        from skep.client.deploy.builds import build_images, check_plan  # noqa: PLC0415 - slow to import

        if promotion is not None and promotion.copies:
            check_plan(api, args, request, builds)
            promotion.copy_images()
        if builds.pending:
            request = build_images(api, args, request, builds)
    exit_code = _start_and_wait(
        api, args, request.Spec.Name, "deploy", request, loaded=loaded, promotion=promotion
    )
    if exit_code == ExitCode.OK:
        print_warnings(_fetch_certificate_errors(api, request.Spec))
    return exit_code


def _fetch_certificate_errors(api: ApiClient, spec: StackSpec) -> list[str]:
    """Return the failed orders of a stack's certificates, for which its deploy does not wait."""
    names = {service.Name for service in spec.Services if HTTP_CERTIFICATE.name in service.Labels}
    if not names:
        return []
    try:
        routes = api.get("/cluster/gateway", GatewayStatus).Routes
    except SkepError as error:  # the deploy has succeeded anyway
        return [f"cannot check the stack's certificates: {error.message}"]
    errors = (route.CertificateError for route in routes if route.Service in names)
    return [f"{error}. See `skep gateway status`." for error in dict.fromkeys(errors) if error]


def _add_rollback_arguments(parser: argparse.ArgumentParser) -> None:
    add_stack_argument(parser)
    parser.set_defaults(if_latest=0)  # set by `skep rollback`
    parser.add_argument(
        "--to", type=int, metavar="REVISION", help="a revision number from `skep stack history`"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="show the hazards and changes, and change nothing"
    )
    parser.add_argument(
        "--now",
        action="store_true",
        help="replace all tasks at once, without waiting for delays or open streams",
    )
    add_secret_flags(parser)
    add_show_values_flag(parser)
    add_accept_flag(parser)
    _add_progress_arguments(parser)


def _roll_back(args: argparse.Namespace) -> int:
    if args.to is not None and args.to < 1:
        raise UsageError("--to needs a revision number: they count from 1")
    request = StackRollbackRequest(Revision=args.to or 0, Deadline=round(args.deadline * 1e9))
    request = replace(request, RestoreSecrets=args.restore_secrets, Message=args.message)
    request = replace(request, Immediate=args.now, IfLatest=args.if_latest)
    if args.dry_run:
        return _plan_rollback(args, request)
    return _start_and_wait(connect(args), args, args.stack, "rollback", request)


def _plan_rollback(args: argparse.Namespace, request: StackRollbackRequest) -> int:
    plan = redact_result(fetch_rollback_plan(connect(args), args.stack, request), args)
    print_hazards(plan.Hazards)
    print_warnings(plan.Warnings)
    print_object(args, plan, [] if args.quiet else format_rollback_plan(plan))
    if plan.Errors:
        raise SkepError(
            "\n  ".join([f"a rollback of stack {plan.Stack} would be refused:", *plan.Errors])
        )
    report_stops(args, plan)
    return ExitCode.OK


def _start_and_wait(
    api: ApiClient,
    args: argparse.Namespace,
    stack: str,
    verb: str,
    body: StackDeployRequest | StackRollbackRequest,
    *,
    loaded: LoadedStack | None = None,
    promotion: Promotion | None = None,
) -> int:
    """Start a deploy or a rollback, show its changes, and wait for its result."""
    _check_reachable(api, stack)
    if args.restore_secrets is False:
        require_keep_secrets_support(api, stack, body)
    require_flag_support(api, _list_flags_since_0_4(args))
    send = partial(_send, api, args, stack, body, promotion)
    try:
        response = send_when_idle(api, args, stack, send)
    except SkepError as error:
        if not is_transient(error):
            raise
        print_error(
            f"{args.prog}: {error.message}\n"
            f"If the {verb} has started, it continues: see `skep stack status {stack}`."
        )
        return ExitCode.UNKNOWN
    if isinstance(response, ExitCode):
        return response
    hazards = merge_hazards(response.Hazards, loaded.hazards if loaded else ())
    response = redact_result(replace(response, Hazards=hazards), args, loaded)
    print_hazards(response.Hazards)
    report_unenforced(args, response)
    print_warnings(response.Warnings)
    if isinstance(body, StackDeployRequest):
        response = args.comment.result = report_notes(response, body, args)
    _print_phases(args, response.Phases)
    # A repeated deploy of a release that is still watched waits too.
    waits_anyway = getattr(args, "until_stable", False)
    if response.IsUnchanged:
        lines = [f"Stack {stack} has no changes, and stays at revision {response.Revision}."]
        if isinstance(body, StackDeployRequest):
            lines += _check_unchanged(api, args, body, response)
    else:
        action = "Undoing" if response.IsAborted else "Deploying"
        lines = [
            *format_changes(response.Changes),
            f"{action} revision {response.Revision} of stack {stack}.",
        ]
    if (response.IsUnchanged and not waits_anyway) or args.detach:
        print_object(args, response, [] if args.quiet else lines)
        return ExitCode.OK
    if not args.quiet and not args.format:
        print_lines(lines)
    target_state = DeployState.ROLLED_BACK if response.IsAborted else DeployState.DEPLOYED
    return watch_deploy(api, args, stack, response.Revision, target_state)


def _check_unchanged(
    api: ApiClient,
    args: argparse.Namespace,
    request: StackDeployRequest,
    response: StackDeployResponse,
) -> list[str]:
    """Check a stack that its deploy has not changed; return the lines about its environment."""
    stack = request.Spec.Name
    if not args.detach:
        _require_running(api, stack, response)
    if request.Environment is None or args.until_stable:  # that wait ends with these lines
        return []
    status = fetch_deployed_stack(api, stack, response.Revision)
    return [*format_environment(status)] if status else []


def _require_running(api: ApiClient, stack: str, response: StackDeployResponse) -> None:
    """Fail if a service is down, since a deploy without changes has waited for none."""
    # The hazard tells an outage from a command that has completed, which has no task either.
    at_risk = {hazard.Object for hazard in response.Hazards if hazard.Kind == HazardKind.DOWNTIME}
    if not at_risk or not response.Defaults.includes(UNCHANGED_OUTAGES):
        return
    stopped = list_stopped_services(api.get(api_path("stacks", stack), StackStatus))
    if names := [name for name in stopped if f"service {name}" in at_risk]:
        raise SkepError(
            f"stack {stack} has no changes, but no task of {', '.join(names)} runs: "
            "`skep status` shows the cause"
        )


def _send(
    api: ApiClient,
    args: argparse.Namespace,
    stack: str,
    body: StackDeployRequest | StackRollbackRequest,
    promotion: Promotion | None,
) -> StackDeployResponse:
    if promotion is not None:  # a build or a queue may have taken long
        promotion.check_source()
    return send_confirmed(api, args, stack, body)


def _list_flags_since_0_4(args: argparse.Namespace) -> list[str]:
    """Return the flags on the command line that a 0.3.0 manager would ignore."""
    return [f"--{name.replace('_', '-')}" for name in _FLAGS_SINCE_0_4 if getattr(args, name, None)]


def _check_reachable(api: ApiClient, stack: str) -> None:
    """Check that a manager and the leader respond before the request is sent.

    If the request itself failed, the client could not tell whether the deploy had started.
    """
    try:
        api.call("GET", api_path("stacks", stack, "revisions"))
    except ErrorResponse as error:
        if ErrorReason.NO_SUCH_STACK not in error.reasons:
            raise


PLAN = Command(
    description="Show what a deploy would build and change: objects, fields, and the tasks that "
    "would be replaced or be unschedulable. Nothing is built or changed.\n\n"
    "Exit codes: 0: the stack can be deployed; 1: a deploy would be refused, or "
    "--fail-on-hazards has found a blocking hazard; with "
    "--detailed-exitcode, 7: there are changes.",
    examples=(
        "skep stack plan -c shop.yml shop",
        "skep stack plan -c shop.yml --prune --detailed-exitcode shop",
    ),
    add_arguments=_add_plan_arguments,
    run=with_comment("plan", in_environment(_plan)),
)
DEPLOY = Command(
    description="Check a whole stack, build its changed images in the cluster, deploy it, and wait "
    "for the result. If a service fails, the managers roll the whole stack back, even if this "
    f"command was interrupted.\n\n{WAIT_HELP}",
    examples=(
        "skep stack deploy -c shop.yml shop",
        "skep stack deploy -c shop.yml -c prod.yml --prune --with-registry-auth shop",
        "skep stack deploy -c shop.yml --until-paused shop  # return at a canary's gate",
        "skep stack deploy -c shop.yml --replace --skip-canary -m 'Fix the login' shop",
    ),
    add_arguments=_add_deploy_arguments,
    run=with_comment("deploy", in_environment(_deploy)),
)
ROLLBACK = Command(
    description="Return a stack to an earlier revision, by default the previous one, without "
    f"canaries. During a deploy, undo that deploy.\n\n{WAIT_HELP}",
    examples=(
        "skep stack rollback shop",
        "skep stack rollback shop --to 3 --dry-run",
        "skep stack rollback shop --restore-secrets  # also undo rotations",
    ),
    add_arguments=_add_rollback_arguments,
    run=_roll_back,
)
