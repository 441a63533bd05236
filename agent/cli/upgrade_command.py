"""`skep upgrade --check`: report what a restart with the installed version would do.

The checks cover this node and its cluster. A schema is the format version of the cluster's state.
"""

from __future__ import annotations

import argparse
import json
import runpy
import sys
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sqlalchemy.exc import SQLAlchemyError

from agent.cli.core.upgrade import (
    ClusterUpgradeInfo,
    ManagerVersion,
    NodeUpgradeInfo,
    StoredFile,
    UpgradeFinding,
    check_cluster,
    check_node,
    check_unavailable_manager,
    max_schema_of_release,
)
from agent.cli.take_over import is_listening
from agent.cli.upgrade_changes import CompatibilityInfo, check_behavior_changes
from agent.cli.upgrade_start import (
    INSTALLED_SOURCE_DIR,
    CommandLine,
    check_daemon_startup,
    check_tcp_clients,
    read_daemon_command_line,
)
from agent.cli.user_input import add_host_flag, parse_socket_path
from agent.startup.origin import read_origin
from engine.settings import Settings
from skep.api.compatibility import (
    Compatibility,
    CompatibilityLevel,
    get_level_of_release,
    get_newest_level,
)
from skep.api.errors import InvalidArgument, SkepError
from skep.api.formats import CLUSTER_SCHEMA, FILES, MIN_RELEASE_BY_SCHEMA
from skep.api.versions import SKEP_COMPONENT
from skep.client.command import Command
from skep.client.connection.api_client import connect_socket
from skep.client.connection.stored_objects import fetch_stored_objects
from skep.process.sqlite import open_database, read_version
from skep.process.version import installed_version

_INITIAL_FORMAT_VERSION = 1


@dataclass(frozen=True, slots=True)
class _Release:
    """The release to check: its source directory, and the newest formats that it supports."""

    directory: Path
    version: str
    schema: int
    file_versions: Mapping[str, int]


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    parser.add_argument(
        "--check",
        action="store_true",
        required=True,
        help="only check; install the new version with your package manager",
    )
    parser.add_argument(
        "--data-root",
        type=Path,
        metavar="DIR",
        help=f"the node's data root, if no daemon is running (default: {Settings().data_root})",
    )
    parser.add_argument(
        "--release",
        type=Path,
        metavar="DIR",
        help="check the version whose source is in this directory, instead of the installed one",
    )
    parser.add_argument(
        "--allow-downtime",
        action="store_true",
        help="do not fail if containers stop, or managers lose their quorum, during the restart",
    )
    add_host_flag(parser)


def run(parsed: argparse.Namespace) -> int:
    """Print a line for each finding; return 1 if one of them is a blocker."""
    try:
        release = _read_release(parsed.release)
        findings = [*_run_checks(parse_socket_path(parsed.host), parsed.data_root, release)]
    except SkepError as error:
        sys.stderr.write(f"skep upgrade: {error.message}\n")
        return 1
    may_restart = True
    for finding in findings:
        blocks_restart = finding.is_blocker and not (finding.is_downtime and parsed.allow_downtime)
        may_restart = may_restart and not blocks_restart
        sys.stdout.write(f"{'WAIT: ' if blocks_restart else ''}{finding.text}\n")
    sys.stdout.write(
        f"Restart the daemon to run Skep {release.version}.\n"
        if may_restart
        else "Fix this before you restart the daemon.\n"
    )
    return 0 if may_restart else 1


def _read_release(directory: Path | None) -> _Release:
    """Return the release in `directory`, or the installed release if `directory` is None.

    Errors:  InvalidArgument.
    """
    if directory is None:
        return _Release(INSTALLED_SOURCE_DIR, installed_version(), CLUSTER_SCHEMA, FILES)
    try:
        version = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["version"]
    except (OSError, ValueError, KeyError) as error:
        raise InvalidArgument(f"--release: {directory} has no source of Skep") from error
    paths = (directory / "skep/api/formats.py", directory / "api/formats.py")  # 0.2.0 and 0.3.0
    path = next(filter(Path.exists, paths), None)
    if path is None:  # release 0.1.0
        file_versions = dict.fromkeys(FILES, _INITIAL_FORMAT_VERSION)
        return _Release(directory, version, _INITIAL_FORMAT_VERSION, file_versions)
    formats = runpy.run_path(str(path))
    return _Release(directory, version, formats["CLUSTER_SCHEMA"], formats["FILES"])


def _run_checks(
    socket: Path, data_root: Path | None, release: _Release
) -> Iterator[UpgradeFinding]:
    info = _fetch_json(socket, "/info") if is_listening(socket) else {}
    root = data_root or Path(info.get("DockerRootDir") or Settings().data_root)
    running_version = fetch_running_version(socket) if info else ""
    yield from check_node(
        NodeUpgradeInfo(
            installed=release.version,
            running=running_version,
            files=[*_list_stored_files(root, release)],
            containers=info.get("ContainersRunning", 0),
            is_live_restore=info.get("LiveRestoreEnabled", True),
        )
    )
    command_line = read_daemon_command_line(socket, root) if info else CommandLine()
    if command_line is None:
        yield UpgradeFinding(
            "The daemon's configuration cannot be read: run this as root on its machine.",
            is_blocker=True,
        )
    else:
        yield from check_daemon_startup(release.directory, command_line)
        if release.version != running_version:
            yield from check_tcp_clients(command_line, running_version)
    swarm = info.get("Swarm") or {}
    yield from _check_swarm(socket, swarm, release)
    is_manager = bool(swarm.get("ControlAvailable"))
    is_member = swarm.get("LocalNodeState", "inactive") != "inactive"
    yield from check_behavior_changes(
        CompatibilityInfo(
            level=_find_level(socket, root, running_version, is_manager=is_manager),
            running=get_newest_level(running_version) if running_version else None,
            target=get_newest_level(MIN_RELEASE_BY_SCHEMA.get(release.schema, release.version)),
            is_in_swarm=is_member if info else (root / "swarm/node.json").exists(),
            stored=fetch_stored_objects(connect_socket(socket)) if is_manager else None,
        )
    )


def _find_level(
    socket: Path, root: Path, running_version: str, *, is_manager: bool
) -> CompatibilityLevel:
    """Return the compatibility level that this node has, or will have after the upgrade."""
    if not running_version:
        return read_origin(root).compatibility_level
    path = "/cluster/compatibility" if is_manager else "/skep/compatibility"
    # Releases before 0.4.0 do not have these routes.
    with suppress(SkepError):
        return connect_socket(socket).get(path, Compatibility).Level
    if is_manager:  # the manager on the oldest release determines the level
        schema = _fetch_json(socket, "/cluster/status").get("Schema") or _INITIAL_FORMAT_VERSION
        return get_level_of_release(MIN_RELEASE_BY_SCHEMA.get(schema, running_version))
    return get_level_of_release(running_version)


def _check_swarm(
    socket: Path, swarm: Mapping[str, Any], release: _Release
) -> Iterator[UpgradeFinding]:
    state = swarm.get("LocalNodeState", "inactive")
    manager_ids = {manager["NodeID"] for manager in swarm.get("RemoteManagers") or []}
    if swarm.get("ControlAvailable"):
        spec = (swarm.get("Cluster") or {}).get("Spec") or {}
        is_autolock = bool((spec.get("EncryptionConfig") or {}).get("AutoLockManagers"))
        yield from check_cluster(_fetch_cluster(socket, release, is_autolock=is_autolock))
    elif state == "locked" or swarm.get("NodeID") in manager_ids:
        is_downgrade = release.schema < CLUSTER_SCHEMA
        yield check_unavailable_manager(is_locked=state == "locked", is_downgrade=is_downgrade)
    elif state != "inactive":
        yield UpgradeFinding(
            "A worker can be upgraded at any time; run this on a manager to check the cluster."
        )


def _fetch_json(socket: Path, path: str) -> dict[str, Any]:
    return connect_socket(socket).get(path, dict[str, Any])


def fetch_running_version(socket: Path) -> str:
    """Return the Skep version of the running daemon.

    Releases up to 0.2.0 list no Skep component, and report their version in `Version` instead.
    """
    version = _fetch_json(socket, "/version")
    versions = {component["Name"]: component["Version"] for component in version["Components"]}
    return str(versions.get(SKEP_COMPONENT, version["Version"]))


def _fetch_cluster(socket: Path, release: _Release, *, is_autolock: bool) -> ClusterUpgradeInfo:
    """Return the managers' versions and schemas. Managers running 0.1.0 report no schema."""
    status = _fetch_json(socket, "/cluster/status")
    managers = [
        ManagerVersion(
            hostname=member["Hostname"],
            version=member["Version"],
            schema=member.get("Schema") or max_schema_of_release(member["Version"]),
            is_leader=member["IsLeader"],
            is_reachable=member["IsReachable"],
            is_local=member["NodeID"] == status["NodeID"],
        )
        for member in status["Members"]
    ]
    return ClusterUpgradeInfo(
        managers,
        status.get("Schema") or _INITIAL_FORMAT_VERSION,
        release.version,
        release.schema,
        is_autolock,
    )


def _list_stored_files(root: Path, release: _Release) -> Iterator[StoredFile]:
    """Yield the versioned files that exist in the data root, with their format versions."""
    for name, max_supported in release.file_versions.items():
        path = root / name
        if path.exists():
            version = (
                _read_json_version(path) if path.suffix == ".json" else _read_database_version(path)
            )
            yield StoredFile(name, version, max_supported)


def _read_json_version(path: Path) -> int | None:
    try:
        return int(json.loads(path.read_bytes()).get("version", _INITIAL_FORMAT_VERSION))
    except (OSError, ValueError, AttributeError):
        return None


def _read_database_version(path: Path) -> int | None:
    try:
        with open_database(path.absolute(), "ro") as connection:
            return read_version(connection)
    except SQLAlchemyError:
        return None


COMMAND = Command(
    description="Report what a restart of this node's daemon with the installed version would "
    "do to the node and its swarm. Exit with 1 if the restart should wait.",
    examples=("skep upgrade --check",),
    add_arguments=_add_arguments,
    run=run,
    has_connection_flags=False,
)
