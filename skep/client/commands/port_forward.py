"""`skep port-forward`: reach a task's ports from this machine."""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from functools import partial
from http import HTTPStatus

from msgspec import Struct

from skep.api.errors import Conflict, NotFound, SkepError, Unavailable
from skep.api.types.tasks import Task, TaskState
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.forwarding.relay import (
    listen,
    parse_port_pair,
    relay_connection,
    serve_in_background,
)
from skep.client.output.terminal import print_lines

_SERVICE_PREFIXES = ("service/", "svc/")


class _State(Struct):
    Running: bool


class _Container(Struct):
    """The part of a container's inspect response that the command needs."""

    Id: str
    Name: str
    State: _State


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "target",
        metavar="SERVICE",
        help="a service, a task (web.2, or its id) or a container; service/NAME names a service",
    )
    parser.add_argument(
        "ports",
        metavar="[LOCAL:]REMOTE",
        nargs="+",
        type=parse_port_pair,
        help="TCP ports; an empty LOCAL or 0 takes a free port",
    )
    parser.add_argument(
        "--address",
        metavar="IP,...",
        action="extend",
        type=lambda text: text.split(","),
        help="the addresses to listen on (default: localhost)",
    )


def _run(args: argparse.Namespace) -> int:
    api = connect(args)
    container = _find_container(api, args.target)
    name = container.Name.removeprefix("/")
    if not container.State.Running:
        raise Conflict(f"{name} is not running")
    with ExitStack() as stack:
        lines = []
        for pair in args.ports:
            for listener in listen(stack, args.address or ["localhost"], pair.local):
                host, port = listener.getsockname()[:2]
                address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
                lines.append(f"Forwarding from {address} -> {name}:{pair.remote}")
                serve_in_background(
                    listener, partial(relay_connection, api, container.Id, pair.remote)
                )
        print_lines(lines)
        try:
            api.call("POST", api_path("containers", container.Id, "wait"), timeout_s=None)
        except Unavailable as error:
            raise Unavailable(f"lost the connection to {name}") from error
    raise SkepError(f"{name} has stopped")


def _find_container(api: ApiClient, target: str) -> _Container:
    """Resolve `target` to a container. A service resolves to one of its running tasks."""
    if target.startswith(_SERVICE_PREFIXES):
        return _inspect(api, _choose_task(api, target.partition("/")[2]).ID)
    try:
        return _inspect(api, target)
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND or "." in target:
            raise
        try:
            task = _choose_task(api, target)
        except ErrorResponse as service_error:
            raise NotFound(f"{error.message}; {service_error.message}") from service_error
    return _inspect(api, task.ID)


def _choose_task(api: ApiClient, service: str) -> Task:
    """Return a service's oldest running task, which runs the old version during a rollout."""
    filters = {"service": [service], "desired-state": ["running"]}
    tasks = api.get("/tasks", list[Task], query={"filters": filters})
    running = [task for task in tasks if task.Status.State is TaskState.RUNNING]
    if not running:
        raise Conflict(f"service {service} has no running task: see `docker service ps {service}`")
    return min(running, key=lambda task: task.CreatedAt)


def _inspect(api: ApiClient, ref: str) -> _Container:
    return api.get(api_path("containers", ref, "json"), _Container)


PORT_FORWARD = Command(
    description="Forward local TCP ports to a task on any node, until the task stops. The "
    "connections start inside the task's network namespace, so they also reach ports that are "
    "bound to its loopback address.",
    examples=(
        "skep port-forward db 5432  # any running task of the service",
        "skep port-forward web.2 8080:80 :9090  # the second takes a free local port",
        "skep port-forward --address 0.0.0.0 web 8080:80",
    ),
    add_arguments=_add_arguments,
    run=_run,
)
