"""`skep promote`."""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence

from skep.api.errors import Conflict
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.deploys.stacks import StackStatus
from skep.client.command import Command, UsageError
from skep.client.commands.project.lookup import require_service
from skep.client.commands.project.verb import add_project_flags, open_stack
from skep.client.commands.rollouts.watch import watch_rollout
from skep.client.commands.stacks.flags import add_stable_flag, read_wait_options
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.core.promotion import check_new_tasks, select_promotions
from skep.client.deploy.follow import watch_deploy
from skep.client.deploy.undo import fetch_rollouts
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.waiting import add_detach_flag, add_timeout_flag

_MIN_TIMEOUT_S = 0.001


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "services", nargs="*", metavar="SERVICE", help="only these services, such as web"
    )
    add_project_flags(parser)
    parser.add_argument("--full", action="store_true", help="skip to the last step")
    add_detach_flag(parser, "do not wait for the result")
    add_timeout_flag(parser)
    add_stable_flag(parser)
    add_format_flags(parser, quiet_help="print only failures")
    parser.set_defaults(until_paused=True)


def _promote(args: argparse.Namespace) -> int:
    if args.until_stable and args.detach:
        raise UsageError("--until-stable waits, so --detach excludes it")
    with open_stack(args, "Outside a stack, run `skep rollout promote`.") as stack:
        api, names = connect(args), [require_service(stack, name) for name in args.services]
        rollouts = select_promotions(
            stack.Name, fetch_rollouts(api, stack), names, is_full=args.full
        )
        check_new_tasks(stack, rollouts)
        _send_promotions(api, args, rollouts)
        return ExitCode.OK if args.detach else _wait(api, args, stack, rollouts)


def _send_promotions(
    api: ApiClient, args: argparse.Namespace, rollouts: Sequence[RolloutStatus]
) -> None:
    action = "promote-full" if args.full else "promote"
    for index, rollout in enumerate(rollouts):
        path = api_path("services", rollout.Service, "rollout", action)
        query = {"revision": rollout.NewRevision, "step": rollout.Step, "state": rollout.StateID}
        try:
            status = api.post(path, RolloutStatus, query=query)
        except ErrorResponse as error:
            promoted = ", ".join(earlier.Service for earlier in rollouts[:index])
            advice = f"\nAlready promoted: {promoted}. Name the other services when you try again."
            raise Conflict(
                f"{rollout.Service}: {error.message}{advice if promoted else ''}"
            ) from error
        if args.detach or not args.format:
            print_object(
                args, status, [] if args.quiet else [f"{status.Service}: {status.Message}"]
            )


def _wait(
    api: ApiClient, args: argparse.Namespace, stack: StackStatus, rollouts: Sequence[RolloutStatus]
) -> ExitCode:
    """Wait for the rollouts that are no part of a deploy, as a rotation's, then for the deploy."""
    names = {rollout.Service for rollout in rollouts}
    in_deploy = names & {service.Name for service in stack.Services if service.State}
    for name in sorted(names - in_deploy):
        args.service, started_s = name, time.monotonic()
        if (exit_code := watch_rollout(api, args)) is not ExitCode.OK:
            return exit_code
        if args.timeout is not None:
            args.timeout = max(args.timeout - (time.monotonic() - started_s), _MIN_TIMEOUT_S)
    if in_deploy and stack.Revision is not None:
        args.until_paused = not args.until_stable
        return watch_deploy(api, read_wait_options(args), stack.Name, stack.Revision.Number)
    return ExitCode.OK


PROMOTE = Command(
    description="Advance the project's paused rollouts to their next steps, and wait until they "
    "end or pause again. If none is paused, end the timed steps early. A rollout that a failure or "
    "missing data has paused is promoted only if you name its service.\n\n"
    "Exit codes: 0: deployed, or paused at the next gate; 1: refused or rolled back; 3: paused by "
    "a failure or by missing data; 4: timed out; 5: no response from the daemon.",
    examples=("skep promote", "skep promote --full web"),
    add_arguments=_add_arguments,
    run=_promote,
)
