"""`skep cluster` and `skep compatibility`: show the managers, and change cluster-wide settings."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from skep.api.behavior_changes.report import AFFECTED, describe_change
from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import NEWEST_LEVEL, Compatibility, CompatibilityLevel
from skep.api.errors import Conflict, InvalidArgument
from skep.api.raft_timing import TIMING_SCHEMA, list_tick_violations
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, ErrorResponse, connect
from skep.client.connection.node import (
    CLUSTER_PATH,
    NODE_PATH,
    fetch_compatibility_level,
    require_level_support,
)
from skep.client.connection.stored_objects import fetch_stored_objects
from skep.client.output.formats import add_format_flags, format_items, print_listing, print_object
from skep.client.output.terminal import colored, print_lines, print_warning

_HEADINGS = ("NODE", "HOSTNAME", "ADDRESS", "STATE", "COMMIT", "APPLIED", "LAG", "VERSION")


def _add_status_arguments(parser: argparse.ArgumentParser) -> None:
    add_format_flags(
        parser,
        quiet_help="print only the managers' node ids",
        json_help="print the full status as one JSON object",
    )


def _show_status(args: argparse.Namespace) -> None:
    status = connect(args).get("/cluster/status", dict[str, Any])
    if args.json:
        print_lines(format_items("json", [status]))
        return
    if not (args.format or args.quiet):
        quorum = "has a quorum" if status["HasQuorum"] else colored("HAS NO QUORUM", "red")
        print_lines([f"Cluster {status['ClusterID']}: {quorum}, term {status['Term']}"])
    elif not status["HasQuorum"]:
        print_warning("the cluster has no quorum")
    print_listing(args, status["Members"], _HEADINGS, _format_row)


def _format_row(member: dict[str, Any]) -> Sequence[str]:
    state = "leader" if member["IsLeader"] else "voter" if member["IsVoter"] else "learner"
    is_stalled = member.get("IsStalled")
    if not member["IsReachable"]:
        state = colored(f"{state}, {'stalled' if is_stalled else 'unreachable'}", "red")
    elif member.get("IsOverloaded"):
        state = colored(f"{state}, overloaded", "yellow")
    columns = ("CommitIndex", "AppliedIndex", "Lag", "Version")
    cells = [str(member[name]) if member["IsReachable"] or is_stalled else "-" for name in columns]
    return (member["NodeID"], member["Hostname"], member["Address"], state, *cells)


def _add_label_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "swarm_labels", nargs="+", metavar="KEY=VALUE", help="a label to add or replace"
    )


def _set_labels(args: argparse.Namespace) -> None:
    for label in args.swarm_labels:
        if not label.partition("=")[0] or "=" not in label:
            raise InvalidArgument(f"{label} is not KEY=VALUE")
    api = connect(args)
    swarm = api.get("/swarm", dict[str, Any])
    spec = swarm["Spec"]
    labels = (spec.get("Labels") or {}) | dict(label.split("=", 1) for label in args.swarm_labels)
    query = {"version": swarm["Version"]["Index"]}
    api.call("POST", "/swarm/update", query=query, body={**spec, "Labels": labels})


def _add_update_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--election-tick",
        type=int,
        metavar="N",
        help="the election time-out, in ticks of 70 ms: from 10 (the swarm's default) to 1000",
    )
    parser.add_argument(
        "--heartbeat-tick",
        type=int,
        metavar="N",
        help="the time between the leader's heartbeats, in ticks of 100 ms: from 1 (the swarm's "
        "default) to 10, and at most a fifth of the election ticks",
    )


def _update_ticks(args: argparse.Namespace) -> None:
    flag_values = {"ElectionTick": args.election_tick, "HeartbeatTick": args.heartbeat_tick}
    ticks = {name: value for name, value in flag_values.items() if value is not None}
    if not ticks:
        raise InvalidArgument("nothing to update: give --election-tick or --heartbeat-tick")
    api = connect(args)
    swarm = api.get("/swarm", dict[str, Any])
    raft = {**swarm["Spec"]["Raft"], **ticks}
    # Reject 0 too, which the API would treat as "unchanged".
    for name, _, rule in list_tick_violations(*(raft[name] or -1 for name in flag_values)):
        raise InvalidArgument(f"{name} cannot be {raft[name]}: {rule}")
    if api.get("/cluster/status", dict[str, Any]).get("Schema", 0) < TIMING_SCHEMA:
        raise Conflict(
            "Raft's ticks need a newer version of Skep on all managers: upgrade the managers that "
            "run an older version first (skep node ls shows their versions)"
        )
    query = {"version": swarm["Version"]["Index"]}
    api.call("POST", "/swarm/update", query=query, body={**swarm["Spec"], "Raft": raft})


def _show_level(args: argparse.Namespace) -> None:
    api = connect(args)
    level = fetch_compatibility_level(api)
    lines = [level.value] if args.quiet else _describe_level(api, level)
    print_object(args, Compatibility(level), lines)


def _describe_level(api: ApiClient, level: CompatibilityLevel) -> Iterator[str]:
    yield f"The compatibility level is {level}."
    disabled = [change for change in CHANGES if change.is_disabled_at(level)]
    if not disabled:
        return
    stored = fetch_stored_objects(api)
    items = [describe_change(change, stored) for change in disabled if not change.per_stack]
    yield f"After `skep compatibility set {NEWEST_LEVEL}`:"
    yield from sorted(items, key=lambda item: AFFECTED not in item)
    if defaults := [change for change in disabled if change.per_stack]:
        yield "Then in new stacks, but in an existing one only after a deploy with `--defaults`:"
        yield from (describe_change(change, None) for change in defaults)
    if stored is None:
        yield "In a swarm, a manager also names the affected services to an administrator."


def _add_set_level_arguments(parser: argparse.ArgumentParser) -> None:
    levels = [level.value for level in CompatibilityLevel]
    parser.add_argument("level", metavar="LEVEL", choices=levels, help=" or ".join(levels))


def _set_level(args: argparse.Namespace) -> None:
    api = connect(args)
    path, scope = (CLUSTER_PATH, "cluster") if _is_in_swarm(api) else (NODE_PATH, "node")
    level = CompatibilityLevel(args.level)
    try:
        result = api.post(path, Compatibility, body=Compatibility(level))
    except ErrorResponse:
        require_level_support(api, level, f"the level {level}")
        raise
    print_lines([f"This {scope} now has the compatibility level {result.Level}."])


def _is_in_swarm(api: ApiClient) -> bool:
    swarm = api.get("/info", dict[str, Any]).get("Swarm") or {}
    return bool(swarm.get("LocalNodeState", "inactive") != "inactive")


STATUS = Command(
    description="List the managers with their Raft roles, their versions, and how many log entries "
    "each lags behind the leader.",
    examples=("skep cluster status", "skep cluster status --format '{{.Hostname}} {{.Lag}}'"),
    add_arguments=_add_status_arguments,
    run=_show_status,
)
LABEL = Command(
    description="Add labels to the cluster's spec, and replace existing labels with the same keys.",
    examples=("skep cluster label skep.rebalance=auto",),
    add_arguments=_add_label_arguments,
    run=_set_labels,
)
UPDATE = Command(
    description="Set Raft's timing, for which `docker swarm update` has no flags. A longer "
    "election time-out keeps the leader on a poor link, and delays the failover from a dead one.",
    examples=("skep cluster update --election-tick 50",),
    add_arguments=_add_update_arguments,
    run=_update_ticks,
)
COMPATIBILITY_SHOW = Command(
    description="Show the compatibility level: the release whose behaviour this cluster keeps, so "
    "that its scripts work after an upgrade. List what the newest level would change.",
    examples=("skep compatibility show", "skep compatibility show -q"),
    add_arguments=partial(add_format_flags, quiet_help="print only the level"),
    run=_show_level,
)
COMPATIBILITY_SET = Command(
    description="Set the compatibility level of the whole cluster, or of a node outside a swarm. "
    "It applies at once, restarts nothing, and can be set back.",
    examples=(f"skep compatibility set {NEWEST_LEVEL}",),
    add_arguments=_add_set_level_arguments,
    run=_set_level,
)
