"""`skep service`: show revisions and schedules, and roll back to an earlier revision."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial
from itertools import pairwise

from msgspec import Struct

from skep.api.behavior_changes.v0_3 import HISTORIES
from skep.api.labels.table.services import SCHEDULE, SCHEDULE_TIMEZONE
from skep.api.types.deploys.revisions import ServiceRevision
from skep.api.types.services import Service, ServiceUpdateResponse
from skep.client.command import Command
from skep.client.commands.rollouts.watch import add_wait_flags, is_waiting, watch_rollback
from skep.client.commands.stacks.flags import add_secret_flags
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.connection.node import is_change_disabled, require_flag_support
from skep.client.core.spec_changes import describe_changes
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, format_items, print_listing
from skep.client.output.terminal import print_lines, print_warnings
from skep.client.times import format_time

_HEADINGS = ("REVISION", "CREATED", "BY", "IMAGE", "CHANGES")
_SCHEDULE_HEADINGS = ("NAME", "SCHEDULE", "TIME ZONE", "NEXT RUN")


class _ScheduledJob(Struct, frozen=True):
    """A scheduled job. `NextRun` is "" if the schedule stopped or the manager predates 0.4.0."""

    Name: str
    Schedule: str
    TimeZone: str
    NextRun: str


def add_service_argument(parser: argparse.ArgumentParser) -> None:
    """Add the argument that names a service."""
    parser.add_argument("service", metavar="SERVICE", help="name or id of the service")


def print_revisions(api: ApiClient, args: argparse.Namespace) -> list[ServiceRevision]:
    """Print the revisions of a service, newest first, and return them."""
    revisions = api.get(api_path("services", args.service, "revisions"), list[ServiceRevision])
    if args.json:
        print_lines(format_items("json", [revisions]))
        return revisions
    changes = {
        revision.Number: describe_changes(previous.Spec, revision.Spec)
        for revision, previous in pairwise(revisions)
    }
    headings = [*(_HEADINGS[:-1] if is_change_disabled(api, HISTORIES) else _HEADINGS)]
    if any(revision.Release for revision in revisions):
        headings = [*_HEADINGS, "STACK REVISION"]
    print_listing(
        args,
        revisions,
        headings,
        lambda revision: _format_row(changes, revision)[: len(headings)],
        key=lambda revision: str(revision.Number),
    )
    return revisions


def _format_row(changes: dict[int, list[str]], revision: ServiceRevision) -> Sequence[str]:
    container = revision.Spec.TaskTemplate.ContainerSpec
    return (
        f"{revision.Number}{' (current)' if revision.IsCurrent else ''}",
        format_time(revision.CreatedAt),
        revision.Author or "-",
        "" if container is None else container.Image.partition("@")[0],
        ", ".join(changes.get(revision.Number, ["-"])),
        revision.Release.describe() if revision.Release else "-",
    )


def _add_history_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    add_format_flags(
        parser,
        quiet_help="print only revision numbers",
        json_help="print the revisions and their specs as one JSON array",
    )


def _show_history(args: argparse.Namespace) -> None:
    print_revisions(connect(args), args)


def _add_rollback_arguments(parser: argparse.ArgumentParser) -> None:
    add_service_argument(parser)
    parser.add_argument(
        "--to",
        type=int,
        required=True,
        metavar="REVISION",
        help="a revision number from `skep service history`",
    )
    parser.add_argument(
        "--now",
        action="store_true",
        help="replace all tasks at once, without waiting for delays or open streams",
    )
    add_secret_flags(parser)
    add_wait_flags(parser)


def _roll_back(args: argparse.Namespace) -> int:
    api = connect(args)
    path = api_path("services", args.service, "revisions", args.to)
    require_flag_support(api, ["--keep-secrets"] if args.restore_secrets is False else [])
    query = {} if args.restore_secrets is None else {"restoreSecrets": int(args.restore_secrets)}
    if args.now:
        require_flag_support(api, ["--now"])
        query["immediate"] = 1
    print_warnings(api.post(path, ServiceUpdateResponse, query=query).Warnings or ())
    print_lines([f"{args.service} goes back to revision {args.to}."])
    return watch_rollback(api, args) if is_waiting(args) else ExitCode.OK


def _list_schedules(args: argparse.Namespace) -> None:
    query = {"filters": {"label": [SCHEDULE.name]}}
    services = connect(args).get("/services", list[Service], query=query)
    jobs = [
        _ScheduledJob(
            service.Spec.Name,
            SCHEDULE.read(service.Spec.Labels),
            SCHEDULE_TIMEZONE.read(service.Spec.Labels),
            service.JobStatus.NextExecution or "",
        )
        for service in sorted(services, key=lambda service: service.Spec.Name)
        if service.JobStatus is not None
    ]
    print_listing(args, jobs, _SCHEDULE_HEADINGS, _format_job, key=lambda job: job.Name)


def _format_job(job: _ScheduledJob) -> Sequence[str]:
    return job.Name, job.Schedule, job.TimeZone, format_time(job.NextRun) if job.NextRun else "-"


SCHEDULES = Command(
    description="List the jobs that have a schedule, and their next run times. "
    "`docker service update --force JOB` runs a job now.",
    examples=("skep service schedules", "skep service schedules --format '{{.Name}} {{.NextRun}}'"),
    add_arguments=partial(add_format_flags, quiet_help="print only the names"),
    run=_list_schedules,
)
HISTORY = Command(
    description="List the revisions of a service, newest first: who requested each, and what it "
    "changed.",
    examples=("skep service history web", "skep service history web --format json"),
    add_arguments=_add_history_arguments,
    run=_show_history,
)
ROLLBACK = Command(
    description="Update a service to the spec of an earlier revision. `docker service rollback` "
    "can return only to the previous one.\n\n"
    "Exit codes of --watch: 0: completed; 3: paused by a failure; 4: timed out; 5: no such "
    "service, or no response from the daemon.",
    examples=("skep service rollback web --to 3", "skep service rollback web --to 3 --timeout 5m"),
    add_arguments=_add_rollback_arguments,
    run=_roll_back,
)
