"""`skep secret rotate` and `skep config rotate`: create a new version under the same name."""

from __future__ import annotations

import argparse
import base64
import sys
from pathlib import Path
from urllib.parse import quote

import msgspec

from agent.adapters.unix_http import send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from api.errors import InvalidArgument, SkepError
from api.types.contents import RotateResponse

_MAX_DATA_BYTES = 1000 * 1024


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommand."""
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    rotate = subcommands.add_parser(
        "rotate", help="create a new version, and update the services that use it"
    )
    add_host_flag(rotate, "the daemon's")
    rotate.add_argument("name", metavar="NAME", help="name of the secret or config")
    rotate.add_argument("file", metavar="FILE", help="the new content; - for standard input")


def run(parsed: argparse.Namespace) -> int:
    """Create the new version, and print the services that will be updated to use it."""
    kind = parsed.command
    try:
        data = _read_data(parsed.file)
        target = f"/{kind}s/{quote(parsed.name, safe='')}/rotate"
        body = {"Data": base64.b64encode(data).decode()}
        with send_request(parse_socket_path(parsed.host), "POST", target, body) as response:
            result = msgspec.json.decode(response.read(), type=RotateResponse)
    except SkepError as error:
        sys.stderr.write(f"skep {kind} rotate: {error.message}\n")
        return 1
    services = ", ".join(result.Services) or "no service"
    outcome = "already has this content" if result.Unchanged else "has a new version"
    sys.stdout.write(f"{parsed.name} {outcome}; it goes to {services}.\n")
    for job in result.Jobs:
        sys.stdout.write(f"The job {job} does not run again; its next tasks get this version.\n")
    for warning in result.Warnings:
        sys.stderr.write(f"warning: {warning}\n")
    return 0


def _read_data(name: str) -> bytes:
    try:
        with sys.stdin.buffer if name == "-" else Path(name).open("rb") as file:
            data = file.read(_MAX_DATA_BYTES + 1)
    except OSError as error:
        raise InvalidArgument(f"cannot read {name}: {error.strerror}") from error
    if len(data) > _MAX_DATA_BYTES:
        raise InvalidArgument(f"{name} is larger than {_MAX_DATA_BYTES} bytes")
    return data
