"""`skep ps` and `skep logs`."""

from __future__ import annotations

import argparse

from msgspec.structs import replace

from skep.client.command import Command
from skep.client.commands.listings import STACK_PS, add_task_flags
from skep.client.commands.project.lookup import find_service, require_service
from skep.client.commands.project.verb import add_project_flags, open_stack
from skep.client.commands.stacks import logs


def _add_ps_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "services", nargs="*", metavar="SERVICE", help="only these services, such as web"
    )
    add_project_flags(parser)
    add_task_flags(parser)


def _list_tasks(args: argparse.Namespace) -> int | None:
    with open_stack(args, "For a node's containers, run `docker ps`.") as stack:
        names = [require_service(stack, name) for name in args.services]
        args.filter = [*args.filter, *(("service", name) for name in names)]
        return STACK_PS.run(args)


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
    description="List the project's tasks on all nodes. A slot's earlier tasks follow its newest. "
    "Exit with 1 if there are none.",
    examples=("skep ps", "skep ps --no-trunc web", "skep ps -f desired-state=running"),
    add_arguments=_add_ps_arguments,
    run=_list_tasks,
)
LOGS = replace(
    logs.LOGS,
    examples=("skep logs", "skep logs -f --tail 10 web db", "skep logs --grep timeout --since 24h"),
    add_arguments=_add_logs_arguments,
    run=_show_logs,
)
