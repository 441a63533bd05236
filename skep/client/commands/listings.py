"""The listings of services, tasks and nodes, with the flags and columns of `docker`."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping, Sequence
from functools import partial

from msgspec import Struct, field

from skep.api.errors import NotFound
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.nodes import Node, TLSInfo
from skep.api.types.services import Service
from skep.api.types.tasks import Task
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.objects import fetch_if_allowed, list_objects
from skep.client.core.listing_rows import (
    NodeRow,
    TaskNotes,
    TaskRow,
    build_node_row,
    build_service_row,
    build_task_rows,
    indent_earlier_tasks,
    split_numbers,
)
from skep.client.filters import add_filter_flag, group_filters
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_error

_SERVICE_HEADINGS = ("ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS")
_TASK_HEADINGS = ("ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS")
_NODE_HEADINGS = ("ID", "HOSTNAME", "STATUS", "AVAILABILITY", "MANAGER STATUS", "ENGINE VERSION")


class _ClusterInfo(Struct):
    TLSInfo: TLSInfo | None = None


class _SwarmInfo(Struct):
    NodeID: str = ""
    Cluster: _ClusterInfo | None = None


class _Info(Struct):
    """The part of GET /info that describes the connected node's place in the swarm."""

    Swarm: _SwarmInfo = field(default_factory=_SwarmInfo)


def add_listing_flags(filter_keys: str, parser: argparse.ArgumentParser) -> None:
    """Add --filter, --format and -q, as the listings of `docker` have them."""
    add_filter_flag(parser, f"show only matches: {filter_keys}")
    add_format_flags(parser, quiet_help="print only ids")


def _add_stack_services_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("stack", metavar="STACK", help="name of the stack")
    add_listing_flags("id, label, mode or name", parser)


def _list_services(args: argparse.Namespace) -> None:
    stack = getattr(args, "stack", None)
    query = {"filters": _get_filters(args, stack), "status": True}
    services = connect(args).get("/services", list[Service], query=query)
    if stack is not None and not services:
        print_error(f"Nothing found in stack: {stack}")
        return
    rows = sorted(map(build_service_row, services), key=lambda row: split_numbers(row.Name))
    print_listing(
        args,
        rows,
        _SERVICE_HEADINGS,
        lambda r: (r.ID, r.Name, r.Mode, r.Replicas, r.Image, r.Ports),
    )


def _get_filters(args: argparse.Namespace, stack: str | None) -> dict[str, list[str]]:
    in_stack = [] if stack is None else [("label", f"{NAMESPACE_LABEL}={stack}")]
    return group_filters([*args.filter, *in_stack])


def add_task_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags of a listing of tasks."""
    add_listing_flags("id, name, node or desired-state", parser)
    parser.add_argument("--no-trunc", action="store_true", help="show whole ids, images and errors")
    parser.add_argument("--no-resolve", action="store_true", help="show ids instead of names")


def _add_service_ps_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("services", metavar="SERVICE", nargs="+", help="a service's name or id")
    add_task_flags(parser)


def _add_stack_ps_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("stack", metavar="STACK", help="name of the stack")
    add_task_flags(parser)


def _list_service_tasks(args: argparse.Namespace) -> None:
    api = connect(args)
    services = list_objects(api, "/services", Service, {"name": args.services})
    services += list_objects(api, "/services", Service, {"id": args.services})
    ids = {ref: _match_service(services, ref) for ref in args.services}
    if found := [*filter(None, ids.values())]:
        tasks = _fetch_tasks(api, {**_get_filters(args, None), "service": found})
        print_tasks(api, args, tasks, services, should_truncate=not (args.no_trunc or args.quiet))
    if missing := [ref for ref, service_id in ids.items() if not service_id]:
        raise NotFound(f"no such service: {', '.join(missing)}")


def _match_service(services: Sequence[Service], ref: str) -> str:
    """Return the id of the service with this id, name or unique id prefix; else ""."""
    exact = [service.ID for service in services if ref in (service.ID, service.Spec.Name)]
    matches = exact[:1] or [*{service.ID for service in services if service.ID.startswith(ref)}]
    return matches[0] if ref and len(matches) == 1 else ""


def _list_stack_tasks(args: argparse.Namespace) -> None:
    api = connect(args)
    tasks, services = fetch_stack_tasks(api, args)
    print_tasks(api, args, tasks, services, should_truncate=not args.no_trunc)


def fetch_stack_tasks(api: ApiClient, args: argparse.Namespace) -> tuple[list[Task], list[Service]]:
    """Return a stack's tasks that match --filter, and its services. Errors: NotFound."""
    tasks = _fetch_tasks(api, _get_filters(args, args.stack))
    if not tasks:
        raise NotFound(f"nothing found in stack: {args.stack}")
    services = list_objects(
        api, "/services", Service, {"label": [f"{NAMESPACE_LABEL}={args.stack}"]}
    )
    return tasks, services


def _fetch_tasks(api: ApiClient, filters: Mapping[str, list[str]]) -> list[Task]:
    if "self" in filters.get("node", ()):
        own_id = api.get("/info", _Info).Swarm.NodeID
        filters = {**filters, "node": [own_id if ref == "self" else ref for ref in filters["node"]]}
    return list_objects(api, "/tasks", Task, filters)


def print_tasks(
    api: ApiClient,
    args: argparse.Namespace,
    tasks: Sequence[Task],
    services: Sequence[Service],
    *,
    should_truncate: bool,
    notes: TaskNotes | None = None,
) -> None:
    """Print tasks as `docker` does, unless `notes` add to them."""
    names = {}
    if not args.no_resolve:
        nodes = fetch_if_allowed(api, "/nodes", list[Node]) or ()
        names = {node.ID: node.Spec.Name or node.Description.Hostname or node.ID for node in nodes}
        names |= {service.ID: service.Spec.Name for service in services}
    rows = build_task_rows(
        tasks, names, time.time_ns(), should_truncate=should_truncate, notes=notes
    )
    if not args.format or args.format.startswith("table "):
        rows = indent_earlier_tasks(rows, spares_running=notes is not None)
    extras = [name for name in ("Role", "Side") if any(getattr(row, name) for row in rows)]
    print_listing(
        args,
        rows,
        (*_TASK_HEADINGS, *map(str.upper, extras)),
        lambda row: (*_format_task(row), *(getattr(row, name) for name in extras)),
    )


def _format_task(row: TaskRow) -> Sequence[str]:
    states = row.DesiredState, row.CurrentState
    return row.ID, row.Name, row.Image, row.Node, *states, row.Error, row.Ports


def _list_nodes(args: argparse.Namespace) -> None:
    api = connect(args)
    nodes = list_objects(api, "/nodes", Node, group_filters(args.filter))
    swarm = ((None if args.quiet else fetch_if_allowed(api, "/info", _Info)) or _Info()).Swarm
    tls = None if swarm.Cluster is None else swarm.Cluster.TLSInfo
    rows = [build_node_row(node, swarm.NodeID, tls) for node in nodes]
    rows.sort(key=lambda row: split_numbers(row.Hostname))
    print_listing(
        args,
        rows,
        _NODE_HEADINGS,
        _format_node,
        key=lambda row: row.ID,
        field_headings={"TLSStatus": "TLS STATUS"},
    )


def _format_node(row: NodeRow) -> Sequence[str]:
    node_id = f"{row.ID} *" if row.Self else row.ID
    return node_id, row.Hostname, row.Status, row.Availability, row.ManagerStatus, row.EngineVersion


SERVICE_LS = Command(
    description="List the services, with their running and desired tasks.",
    examples=("skep service ls", "skep service ls -f name=shop --format '{{.Name}} {{.Replicas}}'"),
    add_arguments=partial(add_listing_flags, "id, label, mode or name"),
    run=_list_services,
)
STACK_SERVICES = Command(
    description="List the services of a stack.",
    examples=("skep stack services shop",),
    add_arguments=_add_stack_services_arguments,
    run=_list_services,
)
SERVICE_PS = Command(
    description="List the tasks of services. A slot's earlier tasks follow its newest.",
    examples=("skep service ps --no-trunc web", "skep service ps -f desired-state=running web db"),
    add_arguments=_add_service_ps_arguments,
    run=_list_service_tasks,
)
STACK_PS = Command(
    description="List the tasks of a stack. Exit with 1 if there are none.",
    examples=("skep stack ps shop", "skep stack ps -f node=node2 --format '{{.Name}}' shop"),
    add_arguments=_add_stack_ps_arguments,
    run=_list_stack_tasks,
)
NODE_LS = Command(
    description="List the nodes. A star marks the node that this command is connected to.",
    examples=("skep node ls", "skep node ls -f role=manager --format '{{.Hostname}}'"),
    add_arguments=partial(add_listing_flags, "id, label, node.label, membership, name or role"),
    run=_list_nodes,
)
