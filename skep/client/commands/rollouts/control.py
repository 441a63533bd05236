"""`skep rollout`: show canaries and blue-green rollouts, and promote, pause or abort them."""

from __future__ import annotations

import argparse
from functools import partial

from skep.api.behavior_changes.v0_3 import HISTORIES, ROLLOUT_STATUS
from skep.api.types.deploys.rollouts import RolloutResult, RolloutStatus
from skep.client.command import Command
from skep.client.commands.rollouts.format import format_metrics, format_result, format_summary
from skep.client.commands.rollouts.watch import (
    NO_LEADER_MESSAGE,
    add_wait_flags,
    is_waiting,
    print_status_lines,
    watch_rollout,
)
from skep.client.commands.services.revisions import add_service_argument, print_revisions
from skep.client.connection.api_client import api_path, connect
from skep.client.connection.node import is_change_disabled
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, format_items, print_listing, print_object
from skep.client.output.terminal import Color, colored, print_lines, print_warning

_HEADINGS = ("SERVICE", "STRATEGY", "STATE", "STEP", "SHARE", "OLD", "NEW")


def _list_rollouts(args: argparse.Namespace) -> None:
    rollouts = connect(args).get("/cluster/rollouts", list[RolloutStatus])
    print_listing(args, rollouts, _HEADINGS, _format_row)


def _format_row(rollout: RolloutStatus) -> tuple[str, ...]:
    color: Color = "yellow" if rollout.State == "paused" else "green"
    state = colored(
        rollout.State, "red" if rollout.IsHalted or rollout.State == "aborted" else color
    )
    step, canary_weight = f"{rollout.Step}/{len(rollout.Steps)}", f"{rollout.Share} %"
    task_counts = str(rollout.StableTasks), str(rollout.NewTasks)
    return (rollout.Service, rollout.Strategy, state, step, canary_weight, *task_counts)


def _add_status_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    add_wait_flags(parser)
    parser.add_argument(
        "--until-paused", action="store_true", help="watch, and also succeed at a planned pause"
    )
    add_format_flags(
        parser,
        quiet_help="print only the state; with --watch, print no progress",
        json_help="same as --format json",
    )


def _show_status(args: argparse.Namespace) -> int:
    api = connect(args)
    if args.json:
        args.format = "json"
    has_post_0_2_flags = args.format or args.quiet or args.until_paused or args.timeout is not None
    if not has_post_0_2_flags and is_change_disabled(api, ROLLOUT_STATUS):
        return print_status_lines(api, args.service, should_watch=args.watch)
    if is_waiting(args) or args.until_paused:
        return watch_rollout(api, args)
    status = api.get(api_path("services", args.service, "rollout"), RolloutStatus)
    if status.IsStale:
        print_warning(f"{NO_LEADER_MESSAGE}; this is the last known state")
    details = [format_summary(status), *format_metrics(status.Sides, status.Checks)]
    print_object(args, status, [status.State] if args.quiet else details)
    return ExitCode.OK


def _add_history_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    add_format_flags(
        parser,
        quiet_help="print only the new revision of each past rollout",
        json_help="print the past rollouts as one JSON array",
    )


def _show_history(args: argparse.Namespace) -> None:
    api = connect(args)
    releases = {}
    if not (args.json or args.format or args.quiet):
        releases = {r.Number: r.Release for r in print_revisions(api, args) if r.Release}
        if is_change_disabled(api, HISTORIES):
            return
    results = api.get(api_path("services", args.service, "rollouts"), list[RolloutResult])
    if args.json:
        print_lines(format_items("json", [results]))
    elif args.format:
        print_lines(format_items(args.format, results))
    elif args.quiet:
        print_lines(str(result.NewRevision) for result in results)
    else:
        print_lines(line for result in results for line in ("", *format_result(result, releases)))


def _add_action_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    parser.add_argument(
        "--revision",
        type=int,
        default=0,
        metavar="N",
        help="act only if this is still the new revision in `skep service history`",
    )
    parser.add_argument(
        "--step",
        type=int,
        default=0,
        metavar="N",
        help="act only if the rollout is still at this step",
    )
    parser.add_argument(
        "--state",
        type=_parse_state_id,
        metavar="ID",
        help="act only if the rollout still has this StateID, which a failed check changes",
    )
    add_format_flags(parser)


def _parse_state_id(text: str) -> str:
    if not text:  # the server would treat it as no condition
        raise argparse.ArgumentTypeError(
            "it is empty: a rollout has a StateID only after all managers run 0.4.0"
        )
    return text


def _apply_action(action: str, args: argparse.Namespace) -> None:
    status = connect(args).post(
        api_path("services", args.service, "rollout", action),
        RolloutStatus,
        query={"revision": args.revision, "step": args.step, "state": args.state},
    )
    print_object(args, status, [status.Message])


def _define_action(action: str, description: str) -> Command:
    return Command(
        description=f"{description} `skep rollout status --watch` waits for the result.",
        examples=(f"skep rollout {action} web", f"skep rollout {action} web --revision 7"),
        add_arguments=_add_action_arguments,
        run=partial(_apply_action, action),
    )


LS = Command(
    description="List the rollouts in progress, with the new tasks' share of the traffic, and the "
    "numbers of old and new tasks.",
    examples=("skep rollout ls", "skep rollout ls --format '{{.Service}} {{.State}}'"),
    add_arguments=partial(add_format_flags, quiet_help="print only the services' names"),
    run=_list_rollouts,
)
STATUS = Command(
    description="Show the state of a service's rollout, the traffic of its old and new tasks, and "
    "the results of its checks.\n\n"
    "Exit codes of --watch: 0: completed; 1: aborted or replaced; 3: paused by a failure or by "
    "missing data; 4: timed out; 5: no such service, or no response from the daemon.",
    examples=("skep rollout status web", "skep rollout status web --until-paused --timeout 10m"),
    add_arguments=_add_status_arguments,
    run=_show_status,
)
HISTORY = Command(
    description="Show a service's revisions, and then its past rollouts with their results, newest "
    "first. --format and -q show only the rollouts.",
    examples=("skep rollout history web", "skep rollout history web --format json"),
    add_arguments=_add_history_arguments,
    run=_show_history,
)
PROMOTE = _define_action("promote", "Advance a rollout to its next step.")
PROMOTE_FULL = _define_action("promote-full", "Skip to the last step of a rollout.")
COMPLETE = _define_action(
    "complete", "Stop the old tasks now, instead of keeping them for a quick rollback."
)
PAUSE = _define_action("pause", "Keep a rollout at its current step until it is resumed.")
RESUME = _define_action("resume", "Continue a rollout that was paused.")
ABORT = _define_action("abort", "Return all traffic to the old tasks, and stop the new ones.")
RETRY = _define_action("retry", "Repeat an aborted rollout from its first step.")
