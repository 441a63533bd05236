"""`skep network`: diagnose a node's overlay networks."""

from __future__ import annotations

import argparse
import json
import sys

from agent.adapters.unix_http import send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from api.errors import SkepError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    doctor = subcommands.add_parser(
        "doctor",
        help="compare this node's tunnels, neighbour tables, virtual IPs and DNS names with the "
        "managers' state",
    )
    add_host_flag(doctor, "the daemon's")


def run(parsed: argparse.Namespace) -> int:
    """Print a line for each difference; return 0 if there is none."""
    try:
        with send_request(
            parse_socket_path(parsed.host), "GET", "/skep/networks/differences"
        ) as response:
            differences: list[str] = json.loads(response.read())
    except SkepError as error:
        sys.stderr.write(f"skep network doctor: {error.message}\n")
        return 1
    for line in differences:
        sys.stdout.write(f"{line}\n")
    if not differences:
        sys.stdout.write("The networks match the managers' state.\n")
    return 1 if differences else 0
