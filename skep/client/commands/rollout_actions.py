"""The commands that control a rollout, such as promote, pause and abort."""

from __future__ import annotations

import argparse
from functools import partial

from skep.api.types.rollouts import RolloutStatus
from skep.client.command import Command
from skep.client.commands.service import add_service_argument
from skep.client.connection.api_client import api_path, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    parser.add_argument(
        "--revision",
        type=int,
        default=0,
        metavar="N",
        help="act only if this is still the new revision",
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
            "it is empty: rollouts have one once all managers run 0.4.0"
        )
    return text


def _apply_action(action: str, args: argparse.Namespace) -> int:
    status = connect(args).post(
        api_path("services", args.service, "rollout", action),
        RolloutStatus,
        query={"revision": args.revision, "step": args.step, "state": args.state},
    )
    print_object(args, status, [status.Message])
    return ExitCode.OK


def _define_action(action: str, description: str) -> Command:
    return Command(
        description=f"{description} `skep rollout status --watch` waits for the result.",
        examples=(f"skep rollout {action} web", f"skep rollout {action} web --revision 7"),
        add_arguments=_add_arguments,
        run=partial(_apply_action, action),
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
