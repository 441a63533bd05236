"""The `history` and `usage` subcommands of `skep secret` and `skep config`."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial

from skep.api.ids import short_id
from skep.api.types.deploys.contents import Cause, HistoryEntry, VersionUse
from skep.client.command import Command
from skep.client.commands.project.hints import with_name_hint
from skep.client.connection.api_client import api_path, connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_warning
from skep.client.times import format_time

_HISTORY_HEADINGS = ("VERSION", "ID", "CREATED", "EXPIRES", "BY", "CAUSE", "USED BY", "KEPT FOR")
_USAGE_HEADINGS = ("NAME", "VERSION", "SERVICE", "USE", "TASK", "NODE", "STATE")


def _add_history_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar=kind.upper(), help=f"name of the {kind}")
    add_format_flags(parser, quiet_help="print only version numbers")


def _show_history(kind: str, args: argparse.Namespace) -> None:
    entries = connect(args).get(api_path(f"{kind}s", args.name, "versions"), list[HistoryEntry])
    print_listing(args, entries, _HISTORY_HEADINGS, _format_entry, key=lambda e: str(e.Version))
    for problem in filter(None, (entry.SyncProblem for entry in entries)):
        print_warning(f"{kind} {args.name} is not synced: {problem}")


def _format_entry(entry: HistoryEntry) -> Sequence[str]:
    return (
        _format_number(entry) + (" (revoked)" if entry.IsRevoked else ""),
        short_id(entry.ID),
        format_time(entry.CreatedAt),
        format_time(entry.ExpiresAt) if entry.ExpiresAt else "-",
        entry.Author or "-",
        _format_cause(entry),
        ", ".join(entry.UsedBy) or "-",
        ", ".join(entry.KeptFor) or "-",
    )


def _format_cause(entry: HistoryEntry) -> str:
    if not entry.RestoredVersion:
        return entry.Cause
    if entry.Cause is Cause.ROLLBACK:
        return f"rollback to {entry.RestoredVersion}"
    return f"{entry.Cause} (same as {entry.RestoredVersion})"


def _format_number(item: HistoryEntry | VersionUse) -> str:
    return f"{item.Version}{' (current)' if item.IsCurrent else ''}"


def _add_usage_arguments(kind: str, parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "name", metavar=kind.upper(), nargs="?", help=f"name of the {kind}; by default all"
    )
    add_format_flags(parser, quiet_help="print only the names of services")


def _show_usage(kind: str, args: argparse.Namespace) -> None:
    scope = ("cluster", f"{kind}s") if args.name is None else (f"{kind}s", args.name)
    uses = connect(args).get(api_path(*scope, "usage"), list[VersionUse])
    if args.quiet:
        uses = [*{use.Service: use for use in uses}.values()]
    print_listing(args, uses, _USAGE_HEADINGS, _format_use, key=lambda use: use.Service)


def _format_use(use: VersionUse) -> Sequence[str]:
    task = (use.Task, use.Node, use.State)
    return (use.Name, _format_number(use), use.Service, use.Use, *(text or "-" for text in task))


def _define_history(kind: str, name: str) -> Command:
    return Command(
        description=f"List the versions of a {kind}, newest first: who made each and why, and "
        "which services use it or keep it for a rollback. The content is never shown.",
        examples=(f"skep {kind} history {name}", f"skep {kind} history {name} --format json"),
        add_arguments=partial(_add_history_arguments, kind),
        run=with_name_hint(kind, partial(_show_history, kind)),
    )


def _define_usage(kind: str, name: str) -> Command:
    return Command(
        description=f"List which version of a {kind} each task is using, and the services and "
        f"labels that refer to the {kind}.",
        examples=(f"skep {kind} usage", f"skep {kind} usage {name}"),
        add_arguments=partial(_add_usage_arguments, kind),
        run=with_name_hint(kind, partial(_show_usage, kind)),
    )


SECRET_HISTORY = _define_history("secret", "db-password")
CONFIG_HISTORY = _define_history("config", "nginx-conf")
SECRET_USAGE = _define_usage("secret", "db-password")
CONFIG_USAGE = _define_usage("config", "nginx-conf")
