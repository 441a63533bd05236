"""Accept the hazards that stop a deploy or a rollback: with --accept, or at a question."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import BLOCKING_HAZARDS
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason
from skep.api.types.hazards import Hazard, describe_stop, format_accept_flags, list_unaccepted
from skep.api.types.stacks import (
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackPlan,
    StackRollbackRequest,
)
from skep.client.commands.stacks.secrets import fetch_rollback_plan
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.output.hazards import print_hazards
from skep.client.output.terminal import ask, can_ask, is_terminal, print_error

_NAME: Final = re.compile(r"[a-z]+:[ -~]+:[0-9a-f]+")


def add_accept_flag(parser: argparse.ArgumentParser) -> None:
    """Add --accept."""
    parser.add_argument(
        "--accept",
        action="append",
        type=_parse_name,
        default=[],
        metavar="HAZARD",
        help="go on despite a blocking hazard, such as data:db:3f2a1c (repeatable)",
    )


def _parse_name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(
            "give the whole name that the plan or the refused deploy prints, as in data:db:3f2a1c"
        )
    return text


def send_confirmed(
    api: ApiClient,
    args: argparse.Namespace,
    stack: str,
    request: StackDeployRequest | StackRollbackRequest,
) -> StackDeployResponse:
    """Send a request. If hazards stop it, ask a user at a terminal, and send it again."""
    is_deploy = isinstance(request, StackDeployRequest)
    path = api_path("stacks", stack, "deploy" if is_deploy else "rollback")
    try:
        return api.post(path, StackDeployResponse, body=replace(request, Accept=args.accept))
    except ErrorResponse as error:
        if ErrorReason.BLOCKING_HAZARDS not in error.reasons or not _has_user():
            raise
    if is_deploy:
        confirm_hazards(args, api.post(api_path("stacks", stack, "plan"), StackPlan, body=request))
    else:
        confirm_hazards(args, fetch_rollback_plan(api, stack, request))
    return api.post(path, StackDeployResponse, body=replace(request, Accept=args.accept))


def confirm_hazards(args: argparse.Namespace, plan: StackPlan | StackRollbackPlan) -> None:
    """Ask about each hazard that would stop a plan, and extend `args.accept`. Errors: SkepError."""
    hazards = _list_stops(args, plan)
    if hazards and not _has_user():
        raise SkepError(describe_stop(plan.Stack, hazards))
    for hazard in hazards:
        print_hazards([hazard])
        if not ask(f"Accept {hazard.Name}?"):
            raise SkepError(f"stack {plan.Stack} was not changed")
        args.accept = [*args.accept, hazard.Name]


def report_stops(args: argparse.Namespace, plan: StackPlan | StackRollbackPlan) -> None:
    """Print the flags that a plan needs. Errors: SkepError with --fail-on-hazards."""
    hazards = list_unaccepted(plan.Hazards, args.accept)
    flags = format_accept_flags(hazards)
    if hazards and getattr(args, "fail_on_hazards", False):
        raise SkepError(
            f"stack {plan.Stack} has blocking hazards: if they are intended, add {flags}"
        )
    if _list_stops(args, plan):
        print_error(f"Hazards block this change. If they are intended, add {flags}")


def report_unenforced(args: argparse.Namespace, response: StackDeployResponse) -> None:
    """Say if only a stack's old defaults have let a blocking hazard pass."""
    is_enforced = response.Defaults.includes(BLOCKING_HAZARDS)
    if not is_enforced and list_unaccepted(response.Hazards, args.accept):
        print_error("After a deploy with `--defaults 0.5.0`, such a change needs --accept.")


def _list_stops(args: argparse.Namespace, plan: StackPlan | StackRollbackPlan) -> Sequence[Hazard]:
    is_enforced = plan.Defaults is not None and plan.Defaults.includes(BLOCKING_HAZARDS)
    return list_unaccepted(plan.Hazards, args.accept) if is_enforced else ()


def _has_user() -> bool:
    # A question in a redirected stream would wait unseen.
    return can_ask() and is_terminal(sys.stderr)
