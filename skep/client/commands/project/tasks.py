"""`skep ps` and `skep logs`."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from skep.api.behavior_changes.v0_6 import RUNNING_TASKS_IN_PS
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.monitoring.summaries import SummaryPage, TaskSummary
from skep.api.types.services import Service
from skep.client.command import Command
from skep.client.commands.listings import STACK_PS, add_task_flags, fetch_stack_tasks, print_tasks
from skep.client.commands.project.lookup import find_service, require_service
from skep.client.commands.project.verb import add_project_flags, open_stack
from skep.client.commands.stacks import logs
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.objects import fetch_if_allowed
from skep.client.core.listing_rows import TaskNotes, select_current_tasks


def _add_ps_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "services", nargs="*", metavar="SERVICE", help="only these services, such as web"
    )
    add_project_flags(parser)
    add_task_flags(parser)
    parser.add_argument("-a", "--all", action="store_true", help="also show the stopped tasks")


def _list_tasks(args: argparse.Namespace) -> int | None:
    with open_stack(args, "For a node's containers, run `docker ps`.") as stack:
        names = [require_service(stack, name) for name in args.services]
        args.filter = [*args.filter, *(("service", name) for name in names)]
        if not stack.Defaults.includes(RUNNING_TASKS_IN_PS):
            return STACK_PS.run(args)
        api = connect(args)
        tasks, services = fetch_stack_tasks(api, args)
        if not (args.all or args.filter):
            tasks = select_current_tasks(tasks)
        ports = {service.ID: service.Endpoint.Ports for service in services}
        notes = TaskNotes(ports, _fetch_sides(api, services))
        print_tasks(api, args, tasks, services, should_truncate=not args.no_trunc, notes=notes)
        return None


def _fetch_sides(api: ApiClient, services: Sequence[Service]) -> dict[str, str]:
    """Return the side of each task whose service has a rollout in progress."""
    rollouts = fetch_if_allowed(api, "/cluster/rollouts", list[RolloutStatus]) or ()
    names = {rollout.Service for rollout in rollouts} & {service.Spec.Name for service in services}
    return {task.ID: task.Side for name in names for task in _iter_summaries(api, name)}


def _iter_summaries(api: ApiClient, service: str) -> Iterator[TaskSummary]:
    offset = 0
    while True:
        query = {"service": service, "offset": offset}
        page = api.get("/cluster/summary/tasks", SummaryPage[TaskSummary], query=query)
        yield from page.Items
        offset += len(page.Items)
        if not page.Items or offset >= page.Total:
            return


def _add_logs_arguments(parser: argparse.ArgumentParser) -> None:
    add_project_flags(parser)
    logs.LOGS.add_arguments(parser)
    parser.set_defaults(tail_per="service")


def _show_logs(args: argparse.Namespace) -> int | None:
    with open_stack(args, "Outside a stack, run `skep service logs` or `docker logs`.") as stack:
        # An unknown name may belong to a removed service, whose logs the nodes keep.
        args.services = [find_service(stack, name) or name for name in args.services]
        return logs.LOGS.run(args)


PS = Command(
    description="List the project's running tasks on all nodes, with their ports and their side in "
    "a rollout. With a service's name, a filter or --all, a slot's stopped tasks follow. Exit with "
    "1 if the stack has no tasks at all.",
    examples=("skep ps", "skep ps --no-trunc web", "skep ps --all"),
    add_arguments=_add_ps_arguments,
    run=_list_tasks,
)
LOGS = replace(
    logs.LOGS,
    examples=("skep logs", "skep logs -f --tail 10 web db", "skep logs --grep timeout --since 24h"),
    add_arguments=_add_logs_arguments,
    run=_show_logs,
)
