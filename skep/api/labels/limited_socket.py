"""The labels `skep.socket.…`, which give a service's tasks an API socket with a limited role."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.secret_variables import list_sources
from skep.api.labels.table.privileges import SOCKET_PATH, SOCKET_ROLE, SOCKET_SCOPE
from skep.api.types.services import ServiceSpec

CONTAINER_ROLE: Final = "com.docker.swarm.socket.role"
CONTAINER_SCOPE: Final = "com.docker.swarm.socket.scope"
"""The container labels that record the role and scope granted to a task's socket."""

NO_STACK_MESSAGE: Final = "the service is in no stack: name a scope, or * for the whole cluster"


class LimitedSocket(Struct, frozen=True):
    """The parsed labels. An empty scope means the scope of the service's own stack."""

    role: str
    scope: str = ""
    path: str = SOCKET_PATH.default


def parse_socket(labels: Mapping[str, str]) -> LimitedSocket | None:
    """Parse a service's labels; return None if they request no socket. Errors: InvalidSpec."""
    socket = LimitedSocket(
        SOCKET_ROLE.parse(labels), SOCKET_SCOPE.parse(labels), SOCKET_PATH.parse(labels)
    )
    return socket if socket.role else None


def check_socket_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels, and mounts that conflict with the socket. Errors: InvalidSpec."""
    socket, container = parse_socket(spec.Labels), spec.TaskTemplate.ContainerSpec
    if socket is None or container is None:
        return
    targets = [source.path for source in list_sources(spec.TaskTemplate)]
    targets += [mount.Target for mount in container.Mounts]
    if _normalize_path(socket.path) in map(_normalize_path, targets):
        raise SOCKET_ROLE.error(
            f"the socket needs {socket.path}: remove the mount that is there, or set {SOCKET_PATH}",
        )


def _normalize_path(path: str) -> str:
    """Return the canonical form of a path. In most images, /var/run is a link to /run."""
    path = posixpath.normpath(path)
    return path.removeprefix("/var") if path.startswith("/var/run/") else path
