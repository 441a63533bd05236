"""`skep port-forward`: reach a task's ports from this machine."""

from __future__ import annotations

import argparse
import time
from contextlib import ExitStack, suppress
from functools import partial

from skep.api.errors import SkepError, Unavailable
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.forwarding.relay import (
    listen,
    parse_port_pair,
    relay_connection,
    serve_in_background,
)
from skep.client.output.terminal import print_lines
from skep.client.running.targets import (
    TARGET_HELP,
    Container,
    find_running_container,
    has_lost_role,
)

_ROLE_POLL_S = 1.0


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("target", metavar="SERVICE", help=TARGET_HELP)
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
    container = find_running_container(api, args.target)
    name = container.name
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
            _watch_role(api, container)
            api.call("POST", api_path("containers", container.Id, "wait"), timeout_s=None)
        except Unavailable as error:
            raise Unavailable(f"lost the connection to {name}") from error
    raise SkepError(f"{name} has stopped")


def _watch_role(api: ApiClient, container: Container) -> None:
    """Fail once a primary stops or loses its role; return at once for any other container."""
    while container.primary is not None:
        with suppress(ErrorResponse):  # the managers may be electing a leader
            if has_lost_role(api, container.primary):
                raise SkepError(f"{container.name} is no longer the primary: run the command again")
        find_running_container(api, container.Id)
        time.sleep(_ROLE_POLL_S)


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
