"""Compute the entitlements that a service's host access and limited socket require.

A limited socket is a Docker API socket, mounted in a task, that has only the rights of one role.
"""

from __future__ import annotations

from collections.abc import Mapping

from skep.api.access.rights import Requirement
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels import host_access, limited_socket
from skep.api.labels.table.privileges import SOCKET_ROLE
from skep.api.types.auth.access import Entitlement, Grant


def list_label_requirements(labels: Mapping[str, str]) -> list[Requirement]:
    """Return the requirements of a service's labels `skep.host.…` and `skep.socket.…`.

    Invalid labels, which an older release may have stored, are for administrators only.
    """
    try:
        access, socket = host_access.parse_host_access(labels), limited_socket.parse_socket(labels)
    except InvalidSpec as error:
        return [Requirement(f"the invalid {error.reason.partition(':')[0]}", None)]
    requirements = [
        Requirement(f"the label {label}", Entitlement(privilege))
        for label, privilege in (access.privileges if access else {}).items()
    ]
    if socket is not None:
        grant = Grant(Role=socket.role, Scope=socket.scope)
        requirements.append(Requirement(f"the label {SOCKET_ROLE}", None, grant))
    return requirements


def list_socket_requirements(container_labels: Mapping[str, str]) -> list[Requirement]:
    """Return the requirement of the limited socket in a task's container, if it has one."""
    role = container_labels.get(limited_socket.CONTAINER_ROLE)
    if not role:
        return []
    grant = Grant(Role=role, Scope=container_labels.get(limited_socket.CONTAINER_SCOPE, ""))
    return [Requirement("the task's limited socket", None, grant)]
