"""The labels `skep.socket.…`, which give a service's tasks an API socket with a limited role."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.secret_variables import list_sources
from skep.api.labels.values import LabelSyntax, label_error, parse_label
from skep.api.types.services import ServiceSpec

PREFIX: Final = "skep.socket."
ROLE: Final = "skep.socket.role"
SCOPE: Final = "skep.socket.scope"
PATH: Final = "skep.socket.path"

DEFAULT_PATH: Final = "/var/run/docker.sock"
CONTAINER_ROLE: Final = "com.docker.swarm.socket.role"
CONTAINER_SCOPE: Final = "com.docker.swarm.socket.scope"
"""The labels by which a task's container records the grant of its socket."""

NO_OWN_SCOPE: Final = "the service is in no stack: name a scope, or * for the whole cluster"

_NAME: Final = r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}"
_ROLE_SYNTAX: Final = LabelSyntax(re.compile(_NAME), "write the name of a role, such as viewer")
_SCOPE_SYNTAX: Final = LabelSyntax(
    re.compile(rf"\*|{_NAME}"), "write the name of a scope, or * for the whole cluster"
)
_PATH_SYNTAX: Final = LabelSyntax(
    # The path of a Unix socket has at most 107 bytes.
    re.compile(r"(?=.{2,107}\Z)(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*)+"),
    f"write an absolute path of up to 107 characters, such as {DEFAULT_PATH}",
)


class LimitedSocket(Struct, frozen=True):
    """The parsed labels. The scope "" is that of the service's own stack."""

    role: str
    scope: str = ""
    path: str = DEFAULT_PATH


def parse_socket(labels: Mapping[str, str]) -> LimitedSocket | None:
    """Parse a service's labels; return None if they ask for no socket. Errors: InvalidSpec."""
    role = parse_label(labels, ROLE, _ROLE_SYNTAX)
    scope = parse_label(labels, SCOPE, _SCOPE_SYNTAX)
    path = parse_label(labels, PATH, _PATH_SYNTAX)
    if not role and (scope or path):
        raise label_error(SCOPE if scope else PATH, f"it needs the label {ROLE}")
    return LimitedSocket(role, scope, path or DEFAULT_PATH) if role else None


def check_socket_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels, and other files at the socket's path. Errors: InvalidSpec."""
    socket, container = parse_socket(spec.Labels), spec.TaskTemplate.ContainerSpec
    if socket is None or container is None:
        return
    targets = [source.path for source in list_sources(spec.TaskTemplate)]
    targets += [mount.Target for mount in container.Mounts]
    if _normalize(socket.path) in map(_normalize, targets):
        raise label_error(
            ROLE,
            f"the socket needs {socket.path}: remove the mount that is there, or set {PATH}",
        )


def _normalize(path: str) -> str:
    """Return one spelling of a path. In most images, /var/run is a link to /run."""
    path = posixpath.normpath(path)
    return path.removeprefix("/var") if path.startswith("/var/run/") else path
