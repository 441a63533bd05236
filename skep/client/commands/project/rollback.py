"""`skep rollback`: undo the newest change of the project's stack."""

from __future__ import annotations

import argparse

from skep.client.command import Command
from skep.client.commands.project.verb import add_project_flags, open_stack
from skep.client.commands.stacks.flags import add_rollback_arguments, read_rollback_options
from skep.client.connection.api_client import connect
from skep.client.deploy.follow import WAIT_HELP
from skep.client.deploy.undo import undo_newest_change


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_project_flags(parser)
    add_rollback_arguments(parser)


def _roll_back(args: argparse.Namespace) -> int:
    with open_stack(args, "Outside a stack, run `skep service rollback`.") as stack:
        return undo_newest_change(connect(args), stack, read_rollback_options(args))


ROLLBACK = Command(
    description="Undo the project's newest change. During a deploy, also in its canary, undo that "
    "deploy. During the canary of a rotation, abort only that canary. During a rollback, wait for "
    f"it. Otherwise return to the previous release, without canaries.\n\n{WAIT_HELP}",
    examples=("skep rollback", "skep rollback --now", "skep rollback --to 3 --dry-run"),
    add_arguments=_add_arguments,
    run=_roll_back,
)
