"""The grant of a task's limited socket, as its principal and as labels of its container."""

from __future__ import annotations

from skep.api.access.principal import STACK_SCOPE_PREFIX, Principal, PrincipalKind
from skep.api.labels import limited_socket
from skep.api.labels.limited_socket import LimitedSocket
from skep.api.labels.table.privileges import SOCKET_SCOPE
from skep.api.types.assignments import AssignedTask


def build_principal(task: AssignedTask, socket: LimitedSocket) -> Principal:
    """Return the sender of all requests on a task's socket. Errors: InvalidSpec."""
    if not (socket.scope or task.Owner):
        raise SOCKET_SCOPE.error(limited_socket.NO_OWN_SCOPE)
    return Principal(
        PrincipalKind.SERVICE,
        task.ServiceName,
        role=socket.role,
        scope=socket.scope or STACK_SCOPE_PREFIX + task.Owner,
    )


def build_socket_labels(task: AssignedTask) -> dict[str, str]:
    """Return the labels that tell what a user needs to enter the container. Errors: InvalidSpec."""
    socket = limited_socket.parse_socket(task.ServiceLabels)
    if socket is None:
        return {}
    return {
        limited_socket.CONTAINER_ROLE: socket.role,
        limited_socket.CONTAINER_SCOPE: socket.scope,
    }
