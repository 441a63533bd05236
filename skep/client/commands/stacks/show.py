"""`skep stack ls`, `status` and `history`: show stacks, their deploys and their revisions."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from functools import partial

from skep.api.behavior_changes.v0_5 import STACK_REVISION_NUMBERS, STATUS_OF_FAILED_STACKS
from skep.api.behavior_changes.v0_6 import STATUS_OF_OUTAGES
from skep.api.reasons.updates import DeployReason, parse_deploy_reason
from skep.api.types.deploys.releases import build_release
from skep.api.types.deploys.stacks import (
    DeployState,
    StackHistoryEntry,
    StackServiceStatus,
    StackStatus,
    WatchState,
)
from skep.client.command import Command, UsageError
from skep.client.commands.stacks.flags import (
    add_stable_flag,
    add_stack_argument,
    add_wait_flags,
    read_wait_options,
)
from skep.client.commands.stacks.notes import format_note_cells, format_notes
from skep.client.connection.api_client import api_path, connect
from skep.client.deploy.environment_status import (
    ENVIRONMENT_HEADINGS,
    format_environment,
    format_environment_cells,
)
from skep.client.deploy.follow import (
    WAIT_HELP,
    watch_deploy,
)
from skep.client.deploy.format import format_result, format_service_state
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_listing, print_object
from skep.client.output.hints import format_hints
from skep.client.output.tables import format_table
from skep.client.output.terminal import is_terminal, print_error
from skep.client.times import format_time
from skep.process.printable import sanitize_line


def _list_stacks(args: argparse.Namespace) -> None:
    print_stacks(args, connect(args).get("/stacks", list[StackStatus]))


def print_stacks(args: argparse.Namespace, stacks: Sequence[StackStatus]) -> None:
    """Print the table of `skep stack ls`."""
    headings = ("NAME", "SERVICES", "TASKS", "REVISION", "STATE", "CREATED", "BY")
    if any(stack.Environment for stack in stacks):
        print_listing(
            args,
            stacks,
            (*headings, *ENVIRONMENT_HEADINGS),
            lambda stack: (*_format_stack(stack), *format_environment_cells(stack)),
        )
    else:  # keep the columns of release 0.4.0, which scripts parse
        print_listing(args, stacks, headings, _format_stack)


def _format_stack(stack: StackStatus) -> Sequence[str]:
    running = sum(service.RunningTasks for service in stack.Services)
    desired = sum(service.DesiredTasks for service in stack.Services)
    revision = ("-",) * 4 if stack.Revision is None else _format_revision(stack.Revision)[:4]
    if stack.Environment and stack.Environment.IsBeingRemoved:
        revision = (revision[0], "removing", *revision[2:])
    return stack.Name, str(len(stack.Services)), f"{running}/{desired}", *revision


def _format_revision(revision: StackHistoryEntry) -> Sequence[str]:
    return (
        str(revision.Number),
        revision.State.replace("_", " "),
        format_time(revision.CreatedAt),
        revision.Author or "-",
        _describe_revision(revision),
    )


def _format_short_row(revision: StackHistoryEntry) -> Sequence[str]:
    """Return a row that fits a terminal. Without a message, it has the start of the description."""
    is_aborted = DeployReason.ABORTED in parse_deploy_reason(revision.Reason)
    text = revision.Message or ("" if is_aborted else revision.Reason) or revision.Summary
    release = build_release(revision.Number, revision.Commit, text)
    return *_format_revision(revision)[:-1], release.Commit or "-", release.Message


def _describe_revision(revision: StackHistoryEntry) -> str:
    watch = revision.Watch
    if revision.Reason or watch is None:
        return revision.Reason or revision.Summary
    if watch.State is WatchState.WATCHING:
        return f"{revision.Summary} (watched until {format_time(watch.EndsAt)})"
    return f"{revision.Summary} (watch {watch.State}{watch.Reason and f': {watch.Reason}'})"


def _add_history_arguments(parser: argparse.ArgumentParser) -> None:
    add_stack_argument(parser)
    parser.add_argument(
        "--wide",
        action="store_true",
        help="add each revision's images, and its changes or the cause of its failure",
    )
    add_format_flags(parser, quiet_help="print only revision numbers")


def _show_history(args: argparse.Namespace) -> None:
    path = api_path("stacks", args.stack, "revisions")
    revisions = connect(args).get(path, list[StackHistoryEntry])
    headings = ("REVISION", "STATE", "CREATED", "BY", "DESCRIPTION")
    defaults = revisions[0].Defaults if revisions else None
    if not args.wide and defaults is not None and defaults.includes(STACK_REVISION_NUMBERS):
        print_listing(args, revisions, (*headings[:-1], "COMMIT", "MESSAGE"), _format_short_row)
    elif args.wide or is_terminal() or any(r.Message or r.Commit for r in revisions):
        print_listing(
            args,
            revisions,
            (*headings, "COMMIT", "IMAGES", "MESSAGE"),
            lambda revision: (*_format_revision(revision), *format_note_cells(revision, revisions)),
        )
    else:  # keep the columns of release 0.3.0, which scripts parse
        print_listing(args, revisions, headings, _format_revision)


def _add_status_arguments(parser: argparse.ArgumentParser) -> None:
    add_stack_argument(parser)
    add_status_flags(parser)
    add_format_flags(parser, quiet_help="print only the state; while waiting, only failures")


def add_status_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that select a revision, or wait for its deploy."""
    parser.add_argument("-w", "--watch", action="store_true", help="wait until the deploy ends")
    parser.add_argument(
        "--revision", type=int, metavar="N", help="show this revision instead of the newest"
    )
    add_wait_flags(parser)
    add_stable_flag(parser)


def _show_status(args: argparse.Namespace) -> int:
    if args.revision is not None and args.revision < 1:
        raise UsageError("--revision needs a revision number: they count from 1")
    api, number = connect(args), args.revision or 0
    path, query = api_path("stacks", args.stack), {"revision": number} if number else {}
    if args.watch or args.until_paused or args.until_stable or args.timeout is not None:
        if number:  # the wait would mistake a missing revision for a removed stack
            api.get(path, StackStatus, query=query)
        return watch_deploy(api, read_wait_options(args), args.stack, number)
    status = api.get(path, StackStatus, query=query)
    state = "none" if status.Revision is None else status.Revision.State
    print_object(args, status, [state] if args.quiet else format_status(status))
    if not (outage := _describe_outage(status)):
        return ExitCode.OK
    if not args.quiet:
        print_error(outage)
    return ExitCode.FAILED


def _describe_outage(status: StackStatus) -> str:
    """Describe the outage that fails the command; "" if there is none."""
    if _is_down_after_failure(status) and status.Defaults.includes(STATUS_OF_FAILED_STACKS):
        return f"No task of stack {status.Name} is running."
    down = ", ".join(service.Name for service in status.Services if service.IsDown)
    if down and status.Defaults.includes(STATUS_OF_OUTAGES):
        return f"No task of {down} is healthy: `skep status` shows the cause."
    if status.LostEndpoints and status.Defaults.includes(STATUS_OF_OUTAGES):
        return f"Stack {status.Name} is not as deployed: run `skep deploy`."
    return ""


def _is_down_after_failure(status: StackStatus) -> bool:
    """Return whether a failed deploy has left nothing running. Idle services need no tasks."""
    state = status.Revision and status.Revision.State
    if state not in (DeployState.ROLLED_BACK, DeployState.ROLLBACK_FAILED):
        return False
    needs_tasks = not status.Services or any(service.DesiredTasks for service in status.Services)
    return needs_tasks and not any(service.RunningTasks for service in status.Services)


def format_status(status: StackStatus) -> Iterator[str]:
    """Yield the state of a stack's deploy, and the table of its services."""
    if status.Revision is None:
        yield format_hints(
            f"Stack {status.Name} has no revisions: `skep stack deploy` takes it over."
        )
    else:
        yield from format_result(status.Name, status.Revision, status.FailedTasks)
        if status.LostEndpoints:
            lost = sanitize_line(", ".join(status.LostEndpoints))
            yield f"After a change outside a deploy, it no longer serves {lost}."
        yield from format_notes(status.Revision)
        yield from format_environment(status)
    if rows := [*map(_format_service, status.Services)]:
        yield from ("", *format_table([("SERVICE", "TASKS", "IMAGE", "PROGRESS"), *rows]))


def _format_service(service: StackServiceStatus) -> Sequence[str]:
    tasks = f"{service.RunningTasks}/{service.DesiredTasks}"
    return service.Name, tasks, service.Image.partition("@")[0], format_service_state(service)


LS = Command(
    description="List the stacks, with the result of each one's last deploy. Environments also "
    "have their addresses and expiry.",
    examples=("skep stack ls", "skep stack ls --format json"),
    add_arguments=partial(add_format_flags, quiet_help="print only names"),
    run=_list_stacks,
)
STATUS = Command(
    description="Show a stack's services, and the progress or the result of its last deploy. "
    "From the defaults 0.5.0, it exits with 1 if the deploy has failed and no task runs; from "
    "0.6.0, also if a service that no deploy works on has no healthy task, or if another command "
    "has removed a deployed host name or published port.\n\n"
    f"{WAIT_HELP}",
    examples=("skep stack status shop", "skep stack status --watch --timeout 10m shop"),
    add_arguments=_add_status_arguments,
    run=_show_status,
)
HISTORY = Command(
    description="List the revisions of a stack, newest first: who deployed each, and its result.",
    examples=("skep stack history shop", "skep stack history shop --format json"),
    add_arguments=_add_history_arguments,
    run=_show_history,
)
