"""`skep gateway`: show the cluster's HTTP routes, their certificates, and problems."""

from __future__ import annotations

import argparse
import sys

from skep.api.types.networking.gateway import GatewayStatus, RouteStatus
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, format_items, print_listing
from skep.client.output.terminal import colored, print_lines

_HEADINGS = ("HOST", "SERVICE", "PORT", "CERTIFICATE", "EXPIRES")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_format_flags(
        parser,
        quiet_help="print only the routes' hosts and paths",
        json_help="print routes and problems as one JSON object",
    )


def _show_status(args: argparse.Namespace) -> int:
    status = connect(args).get("/cluster/gateway", GatewayStatus)
    if args.json:
        print_lines(format_items("json", [status]))
    else:
        print_listing(args, status.Routes, _HEADINGS, _format_row)
        if not args.format and not args.quiet:
            print_lines(
                f"wildcard: {wildcard.Name} expires at {wildcard.ExpiresAt}"
                for wildcard in status.Wildcards
                if wildcard.ExpiresAt
            )
        problems = (colored(f"problem: {problem}", "red") for problem in status.Problems)
        print_lines(problems, sys.stderr if args.format or args.quiet else sys.stdout)
    return ExitCode.FAILED if status.Problems else ExitCode.OK


def _format_row(route: RouteStatus) -> tuple[str, ...]:
    notes = ["preview"] if route.IsPreview else []
    if route.RedirectTo:
        notes.append(f"redirects to {route.RedirectTo}")
    else:
        notes += (label.rpartition(".")[2].removesuffix("-secret") for label in route.Guards)
    service = f"{route.Service} ({', '.join(notes)})" if notes else route.Service
    cells = (route.Host + route.Path, service, str(route.Port), route.Certificate, route.ExpiresAt)
    return tuple(cell or "-" for cell in cells)


STATUS = Command(
    description="List the HTTP routes and their certificates, then a line for each problem. Exit "
    "with 1 if there is a problem.",
    examples=("skep gateway status", "skep gateway status --format '{{.Host}} {{.ExpiresAt}}'"),
    add_arguments=_add_arguments,
    run=_show_status,
)
