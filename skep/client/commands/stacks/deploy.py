"""`skep stack plan`, `deploy` and `rollback`. Their steps are in `deploy/flow.py`."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial

from skep.client.command import Command, UsageError
from skep.client.commands.project.lookup import in_environment
from skep.client.commands.stacks.flags import (
    add_deploy_arguments,
    add_plan_arguments,
    add_rollback_arguments,
    read_deploy_options,
    read_rollback_options,
)
from skep.client.connection.api_client import connect
from skep.client.deploy.comment import CommentDraft
from skep.client.deploy.flow import deploy_stack, plan_stack, roll_back_stack
from skep.client.deploy.follow import WAIT_HELP
from skep.client.exit_codes import ExitCode

_Run = Callable[[argparse.Namespace], int | None]


def with_comment(verb: str, run: _Run) -> _Run:
    """Wrap a command, so that it has `args.comment` and writes the file of --markdown."""

    def run_with_comment(args: argparse.Namespace) -> int | None:
        if "comment" in args:  # a daily verb wraps its long form
            return run(args)
        args.comment = draft = CommentDraft(verb, args.markdown)
        return draft.record_command(partial(run, args))

    return run_with_comment


def _plan(args: argparse.Namespace) -> int:
    api = connect(args)
    plan = plan_stack(api, read_deploy_options(api, args), args.comment)
    return ExitCode.CHANGES if plan.Changes and args.detailed_exitcode else ExitCode.OK


def _deploy(args: argparse.Namespace) -> int:
    if args.plan == "":  # an unset shell variable must not disable the plan check
        raise UsageError("--plan needs the id that `skep stack plan -q` prints")
    if args.until_stable and args.detach:
        raise UsageError("--until-stable waits, so --detach excludes it")
    api = connect(args)
    return deploy_stack(api, read_deploy_options(api, args), args.comment)


def _roll_back(args: argparse.Namespace) -> int:
    options = read_rollback_options(args)
    return roll_back_stack(connect(args), options)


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
    add_arguments=add_plan_arguments,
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
    add_arguments=add_deploy_arguments,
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
    add_arguments=add_rollback_arguments,
    run=_roll_back,
)
