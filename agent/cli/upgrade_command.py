"""`skep upgrade --check`: show the installed version's effects on this node and its cluster."""

from __future__ import annotations

import argparse
import json
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

from agent.cli.host_flag import add_host_flag, socket_of
from agent.cli.unix_http import ask
from agent.core.upgrade import Cluster, File, Finding, Manager, Node, check_cluster, check_node
from api.errors import SkepError
from api.formats import CLUSTER_SCHEMA, FILES
from api.versions import OWN_COMPONENT
from engine.settings import Settings
from process.version import own_version

_FIRST = 1


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    parser.add_argument(
        "--check",
        action="store_true",
        required=True,
        help="change nothing; packages are installed by your package manager",
    )
    parser.add_argument(
        "--data-root",
        type=Path,
        help=f"the node's data, where no daemon answers (default: {Settings().data_root})",
    )
    add_host_flag(parser, "the daemon's")


def run(parsed: argparse.Namespace) -> int:
    """Print a line for each finding; return 1 if one of them is an obstacle."""
    try:
        findings = [*_findings(socket_of(parsed.host), parsed.data_root)]
    except SkepError as error:
        sys.stderr.write(f"skep upgrade: {error.message}\n")
        return 1
    for finding in findings:
        sys.stdout.write(f"{'WAIT: ' if finding.is_obstacle else ''}{finding.text}\n")
    is_free = not any(each.is_obstacle for each in findings)
    sys.stdout.write(
        "Restart the daemon to run the installed version.\n" if is_free else "Mend this first.\n"
    )
    return 0 if is_free else 1


def _findings(socket: Path, data_root: Path | None) -> Iterator[Finding]:
    info = _info(socket)
    root = data_root or Path(info.get("DockerRootDir") or Settings().data_root)
    swarm = info.get("Swarm") or {}
    yield from check_node(
        Node(
            installed=own_version(),
            running=_running_version(socket) if info else "",
            files=[*_files(root)],
            containers=info.get("ContainersRunning", 0),
            is_live_restore=info.get("LiveRestoreEnabled", True),
        )
    )
    if swarm.get("ControlAvailable"):
        yield from check_cluster(_cluster(socket))
    elif swarm.get("LocalNodeState", "inactive") != "inactive":
        yield Finding(
            "A worker can be upgraded at any time; run this on a manager to check the cluster."
        )


def _info(socket: Path) -> dict[str, Any]:
    """Return the daemon's information; {} if none runs."""
    if not socket.exists():
        return {}
    with ask(socket, "GET", "/info") as answer:
        found: dict[str, Any] = json.loads(answer.read())
    return found


def _running_version(socket: Path) -> str:
    """Return the daemon's own version; releases up to 0.2.0 have no component for it."""
    with ask(socket, "GET", "/version") as answer:
        found = json.loads(answer.read())
    versions = {component["Name"]: component["Version"] for component in found["Components"]}
    return str(versions.get(OWN_COMPONENT, found["Version"]))


def _cluster(socket: Path) -> Cluster:
    """Return the managers' information; those of the first release report no schema."""
    with ask(socket, "GET", "/cluster/status") as answer:
        found = json.loads(answer.read())
    managers = [
        Manager(
            hostname=each["Hostname"],
            version=each["Version"],
            schema=each.get("Schema") or _FIRST,
            is_leader=each["IsLeader"],
            is_reachable=each["IsReachable"],
            is_here=each["NodeID"] == found["NodeID"],
        )
        for each in found["Members"]
    ]
    return Cluster(managers, found.get("Schema") or _FIRST, own_version(), CLUSTER_SCHEMA)


def _files(root: Path) -> Iterator[File]:
    """Yield the existing files with their versions."""
    for name, readable in FILES.items():
        path = root / name
        if path.exists():
            written = _json_version(path) if path.suffix == ".json" else _database_version(path)
            yield File(name, written, readable)


def _json_version(path: Path) -> int | None:
    try:
        return int(json.loads(path.read_bytes()).get("version", _FIRST))
    except (OSError, ValueError, AttributeError):
        return None


def _database_version(path: Path) -> int | None:
    try:
        with closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True)) as opened:
            row = opened.execute("SELECT version FROM schema").fetchone()
    except sqlite3.Error:
        return None
    return int(row[0]) if row else None
