"""`skep gateway`: show the cluster's HTTP routes, their certificates, and problems."""

from __future__ import annotations

import argparse
import sys

import msgspec

from agent.adapters.unix_http import send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from agent.cli.table import format_table
from api.errors import SkepError
from api.types.gateway_status import GatewayStatus, RouteStatus

_HEADINGS = ("HOST", "SERVICE", "PORT", "CERTIFICATE", "EXPIRES")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    status = subcommands.add_parser("status", help="show routes, certificates and problems")
    status.add_argument("--json", action="store_true", help="print the status as JSON")
    add_host_flag(status, "the daemon's or a manager's")


def run(parsed: argparse.Namespace) -> int:
    """Print the routes, then a line for each problem; return 0 if there is none."""
    try:
        with send_request(parse_socket_path(parsed.host), "GET", "/cluster/gateway") as response:
            body = response.read()
    except SkepError as error:
        sys.stderr.write(f"skep gateway status: {error.message}\n")
        return 1
    status = msgspec.json.decode(body, type=GatewayStatus)
    if parsed.json:
        sys.stdout.write(body.decode())
    else:
        problems = (f"problem: {problem}" for problem in status.Problems)
        for line in (*format_table([_HEADINGS, *map(_format_row, status.Routes)]), *problems):
            sys.stdout.write(f"{line}\n")
    return 1 if status.Problems else 0


def _format_row(route: RouteStatus) -> tuple[str, ...]:
    service = f"{route.Service} (preview)" if route.IsPreview else route.Service
    cells = (route.Host + route.Path, service, str(route.Port), route.Certificate, route.ExpiresAt)
    return tuple(cell or "-" for cell in cells)
