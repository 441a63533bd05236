"""Docker's data root, `/var/lib/docker`, and the corresponding paths in Skep's data root."""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Final

DEFAULT_DATA_ROOT: Final = "/var/lib/skep"
DOCKER_DATA_ROOT: Final = PurePosixPath("/var/lib/docker")

STATE_BACKUPS_DIRECTORY: Final = "swarm-backups"
"""Relative to Skep's data root. A manager that leaves keeps a copy of its state there."""

OWN_ENTRIES: Final = (
    *("engine.db", "engine.db-reserve", "engine.db-shm", "engine.db-wal", "engine.db-journal"),
    *("engine.db-mark", "origin.json.copy", "origin.json.copy.new", "origin.json.damaged"),
    *("daemon.lock", "engine-id", "origin.json", "api-port.json", "origin.json.new"),
    *("api-port.json.new", "audit", "build", "cluster-volumes", "containers", "docker"),
    *("gateway-logs", "image", "images", "kept-logs", "layers", "migration", "overlay2", "plugins"),
    *("restic", "roots", "sigstore", "swarm", "trash", "volumes", "wireguard"),
    STATE_BACKUPS_DIRECTORY,
)
"""The names that Skep creates in its data root. `skep node rm` deletes no others."""

JSON_LOGS_DIRECTORY: Final = "docker/containers"
"""Relative to Skep's data root. Separate from the CRI logs, so no `*.log` glob matches both."""

JSON_LOGS_MARKER: Final = ".skep"
"""A marker file that distinguishes `JSON_LOGS_DIRECTORY` from Docker's own log directory."""

DOCKER_PATHS_VARIABLE: Final = "SKEP_DOCKER_PATHS"
"""If this environment variable is 1, the `docker-paths` setting defaults to true."""

DOCKER_PATHS_PLUGIN: Final = ("Paths", "docker")
"""The type and name of the plugin entry by which a node advertises `docker-paths`."""

_REDIRECTED_DIRECTORIES: Final = ("containers", "image", "overlay2", "volumes")


def is_redirectable(source: str) -> bool:
    """Return whether a node with `docker-paths` redirects a bind mount of this path."""
    path = PurePosixPath(source)
    return ".." not in path.parts and (
        path == DOCKER_DATA_ROOT
        or any(path.is_relative_to(DOCKER_DATA_ROOT / name) for name in _REDIRECTED_DIRECTORIES)
    )


def data_root_hint(source: str, data_root: str = DEFAULT_DATA_ROOT) -> str:
    """Return a hint if a mount's source is inside Docker's data root; otherwise ""."""
    path, own_root = PurePosixPath(source), PurePosixPath(data_root)
    if not path.is_relative_to(DOCKER_DATA_ROOT) or own_root.is_relative_to(DOCKER_DATA_ROOT):
        return ""
    advice = f"mount {own_root / path.relative_to(DOCKER_DATA_ROOT)} instead"
    if path == DOCKER_DATA_ROOT / "containers":
        advice += (
            f", or for Docker's JSON logs {own_root / JSON_LOGS_DIRECTORY}, "
            "with the daemon's setting json-log-files"
        )
    return f"{source} is Docker's path and has none of Skep's data: {advice}"
