"""`skep compatibility`: show and set the release whose behaviour a cluster keeps."""

from __future__ import annotations

import argparse
from typing import Any

from skep.api.compatibility import CHANGES, NEWEST_LEVEL, Compatibility, CompatibilityLevel
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.node import CLUSTER_PATH, NODE_PATH, fetch_level
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.terminal import print_lines


def _add_show_arguments(parser: argparse.ArgumentParser) -> None:
    add_format_flags(parser, quiet_help="print only the level")


def _show_level(args: argparse.Namespace) -> int:
    level = fetch_level(connect(args))
    lines = [f"The compatibility level is {level}."]
    if withheld := [change for change in CHANGES if change.is_withheld_at(level)]:
        lines.append(f"After `skep compatibility set {NEWEST_LEVEL}`:")
        lines += (f"- {change.describe()}" for change in withheld)
    print_object(args, Compatibility(level), [level.value] if args.quiet else lines)
    return ExitCode.OK


def _add_set_arguments(parser: argparse.ArgumentParser) -> None:
    levels = [level.value for level in CompatibilityLevel]
    parser.add_argument("level", metavar="LEVEL", choices=levels, help=" or ".join(levels))


def _set_level(args: argparse.Namespace) -> int:
    api = connect(args)
    path, owner = (CLUSTER_PATH, "cluster") if _is_in_swarm(api) else (NODE_PATH, "node")
    result = api.post(path, Compatibility, body=Compatibility(CompatibilityLevel(args.level)))
    print_lines([f"This {owner} now has the compatibility level {result.Level}."])
    return ExitCode.OK


def _is_in_swarm(api: ApiClient) -> bool:
    swarm = api.get("/info", dict[str, Any]).get("Swarm") or {}
    return bool(swarm.get("LocalNodeState", "inactive") != "inactive")


SHOW = Command(
    description="Show the compatibility level: the release whose behaviour this cluster keeps, so "
    "that its scripts work after an upgrade. List what the newest level would change.",
    examples=("skep compatibility show", "skep compatibility show -q"),
    add_arguments=_add_show_arguments,
    run=_show_level,
)
SET = Command(
    description="Set the compatibility level of the whole cluster, or of a node outside a swarm. "
    "It applies at once, restarts nothing, and can be set back.",
    examples=(f"skep compatibility set {NEWEST_LEVEL}",),
    add_arguments=_add_set_arguments,
    run=_set_level,
)
