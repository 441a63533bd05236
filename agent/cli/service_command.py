"""`skep service`: show a service's revision history, and roll back to an earlier revision."""

from __future__ import annotations

import argparse
import sys
from datetime import UTC, datetime
from itertools import zip_longest
from pathlib import Path
from urllib.parse import quote

import msgspec

from agent.adapters.unix_http import send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from agent.cli.table import format_table
from agent.core.spec_changes import describe_changes
from api.errors import SkepError
from api.types.revisions import ServiceRevision
from api.types.services import ServiceUpdateResponse

_HEADINGS = ("REVISION", "CREATED", "BY", "IMAGE", "CHANGES")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    history = subcommands.add_parser(
        "history", help="show the service's revisions, and who requested them"
    )
    rollback = subcommands.add_parser("rollback", help="roll back to an earlier revision")
    for subparser in (history, rollback):
        add_host_flag(subparser, "the daemon's")
        subparser.add_argument("service", metavar="SERVICE", help="name or id of the service")
    history.add_argument(
        "--json", action="store_true", help="print the revisions and their specs as JSON"
    )
    rollback.add_argument(
        "--to",
        type=int,
        required=True,
        metavar="REVISION",
        help="a revision number from `skep service history`",
    )


def run(parsed: argparse.Namespace) -> int:
    """Run the subcommand."""
    try:
        _SUBCOMMANDS[parsed.subcommand](parsed, parse_socket_path(parsed.host))
    except SkepError as error:
        sys.stderr.write(f"skep service {parsed.subcommand}: {error.message}\n")
        return 1
    return 0


def _run_history(parsed: argparse.Namespace, socket: Path) -> None:
    show_history(socket, parsed.service, as_json=parsed.json)


def show_history(socket: Path, service: str, *, as_json: bool = False) -> None:
    """Print the revisions of a service, newest first."""
    with send_request(socket, "GET", f"/services/{quote(service, safe='')}/revisions") as response:
        body = response.read()
    if as_json:
        sys.stdout.write(body.decode())
        return
    revisions = msgspec.json.decode(body, type=list[ServiceRevision])
    rows = [
        _format_row(revision, previous)
        for revision, previous in zip_longest(revisions, revisions[1:])
    ]
    for line in format_table([_HEADINGS, *rows]):
        sys.stdout.write(f"{line}\n")


def _format_row(revision: ServiceRevision, previous: ServiceRevision | None) -> tuple[str, ...]:
    container = revision.Spec.TaskTemplate.ContainerSpec
    created = datetime.fromisoformat(revision.CreatedAt).astimezone(UTC)
    return (
        f"{revision.Number}{' (current)' if revision.IsCurrent else ''}",
        created.strftime("%Y-%m-%d %H:%M:%S UTC"),
        revision.Author or "-",
        "" if container is None else container.Image.partition("@")[0],
        "-" if previous is None else ", ".join(describe_changes(previous.Spec, revision.Spec)),
    )


def _run_rollback(parsed: argparse.Namespace, socket: Path) -> None:
    target = f"/services/{quote(parsed.service, safe='')}/revisions/{parsed.to}"
    with send_request(socket, "POST", target) as response:
        update = msgspec.json.decode(response.read(), type=ServiceUpdateResponse)
    for warning in update.Warnings or ():
        sys.stderr.write(f"Warning: {warning}\n")
    sys.stdout.write(f"{parsed.service} goes back to revision {parsed.to}.\n")


_SUBCOMMANDS = {"history": _run_history, "rollback": _run_rollback}
