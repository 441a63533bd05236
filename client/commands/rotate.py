"""`skep secret rotate` and `skep config rotate`: create a new version under the same name."""

from __future__ import annotations

import argparse
import base64
import sys
from functools import partial
from pathlib import Path

from api.errors import InvalidArgument
from api.types.contents import RotateResponse
from client.command import Command
from client.connection.api_client import api_path, connect
from client.exit_codes import ExitCode
from client.output.formats import add_format_flags, print_object
from client.output.terminal import print_lines, print_warning

_MAX_DATA_BYTES = 1000 * 1024


def _add_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar=kind.upper(), help=f"name of the {kind}")
    parser.add_argument("file", metavar="FILE", help="the new content; - for standard input")
    add_format_flags(parser, quiet_help="print only the services that get the new version")


def _rotate(kind: str, args: argparse.Namespace) -> int:
    """Create the new version, and print the services that will be updated to use it."""
    api = connect(args)
    body = {"Data": base64.b64encode(_read_data(args.file)).decode()}
    result = api.post(api_path(f"{kind}s", args.name, "rotate"), RotateResponse, body=body)
    outcome = "already has this content" if result.Unchanged else "has a new version"
    lines = [f"{args.name} {outcome}; it goes to {', '.join(result.Services) or 'no service'}."]
    lines += (
        f"The job {job} does not run again; its next tasks get this version." for job in result.Jobs
    )
    if args.quiet:
        print_lines(result.Services)
    else:
        print_object(args, result, lines)
    for warning in result.Warnings:
        print_warning(warning)
    return ExitCode.OK


def _read_data(name: str) -> bytes:
    try:
        with sys.stdin.buffer if name == "-" else Path(name).open("rb") as file:
            data = file.read(_MAX_DATA_BYTES + 1)
    except OSError as error:
        raise InvalidArgument(f"cannot read {name}: {error.strerror}") from error
    if len(data) > _MAX_DATA_BYTES:
        raise InvalidArgument(f"{name} is larger than {_MAX_DATA_BYTES} bytes")
    return data


def _define_command(kind: str, *examples: str) -> Command:
    return Command(
        description=f"Create a new version of a {kind} under the same name. Each service that uses "
        f"the {kind} is then updated by its own update settings; `skep rollout status --watch "
        "SERVICE` waits for the result.",
        examples=examples,
        add_arguments=partial(_add_arguments, kind),
        run=partial(_rotate, kind),
    )


SECRET = _define_command(
    "secret",
    "skep secret rotate db-password password.txt",
    "openssl rand -hex 32 | skep secret rotate session-key -",
)
CONFIG = _define_command("config", "skep config rotate nginx-conf nginx.conf")
