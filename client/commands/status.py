"""`skep status`: what is wrong in the cluster, and what is changing."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence

from api.types.overview import Finding, Overview
from api.types.overview import FindingLevel as Level
from client.command import Command
from client.connection.api_client import connect
from client.exit_codes import ExitCode
from client.output.formats import add_format_flags, print_object
from client.output.hazards import print_hazards
from client.output.terminal import Color, colored, print_error

_COLORS: Mapping[Level, Color] = {
    Level.ERROR: "red",
    Level.WARNING: "yellow",
    Level.WAITING: "yellow",
    Level.PROGRESS: "green",
}
_MAX_HAZARDS = 5
_LEVEL_WIDTH = max(map(len, Level))


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--strict", action="store_true", help="count warnings as errors")
    add_format_flags(parser, quiet_help="print only the objects with errors, such as service/web")


def _show_status(args: argparse.Namespace) -> int:
    overview = connect(args).get("/cluster/overview", Overview)
    failing = (Level.ERROR, Level.WARNING) if args.strict else (Level.ERROR,)
    names = dict.fromkeys(_format_object(f) for f in overview.Problems if f.Level in failing)
    if not args.quiet and not args.format:
        print_hazards(overview.Hazards[:_MAX_HAZARDS])
        if len(overview.Hazards) > _MAX_HAZARDS:
            print_error("There are more hazards: see `skep status --format json`.")
    print_object(args, overview, names if args.quiet else _format_overview(overview))
    if names:
        return ExitCode.FAILED
    return ExitCode.HALTED if overview.Counts[Level.WAITING] else ExitCode.OK


def _format_overview(overview: Overview) -> Iterator[str]:
    yield f"Nodes: {overview.Nodes}. Services: {overview.Services}."
    if any(problem.Reason == "leader-unreachable" for problem in overview.Problems):
        yield colored("This manager does not reach the leader, so the rest may be stale.", "red")
    elif overview.IsStale:
        yield colored("There is no leader, so the rest may be stale.", "red")
    counts = overview.Counts
    yield from _format_section(
        "wrong", overview.Problems, counts[Level.ERROR] + counts[Level.WARNING]
    )
    yield from _format_section(
        "changing", overview.Changes, counts[Level.WAITING] + counts[Level.PROGRESS]
    )


def _format_section(title: str, findings: Sequence[Finding], total: int) -> Iterator[str]:
    yield ""
    yield colored(f"{title.capitalize()}:", "bold") if findings else f"Nothing is {title}."
    for finding in findings:
        level = colored(f"{finding.Level:{_LEVEL_WIDTH}}", _COLORS[finding.Level])
        yield f"  {level}  {_format_object(finding)}: {finding.Message}"
        yield f"  {'':{_LEVEL_WIDTH}}  {colored(f'$ {finding.Command}', 'dim')}"
    if total > len(findings):
        yield f"  and {total - len(findings)} more"


def _format_object(finding: Finding) -> str:
    return f"{finding.Kind}/{finding.Name}" if finding.Name else finding.Kind


STATUS = Command(
    description="Show what is wrong in the cluster and what is changing, each with the command to "
    "run next. It also works without a leader.\n\n"
    "Exit with 1 if there is an error; otherwise with 3 if a change waits for your decision.",
    examples=("skep status", "skep status -q --strict", "skep status --format json"),
    add_arguments=_add_arguments,
    run=_show_status,
)
