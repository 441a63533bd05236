"""The labels that give a service a limited socket."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.limited_socket import LimitedSocket, check_socket_labels, parse_socket
from skep.api.labels.table.privileges import SOCKET_PATH, SOCKET_ROLE, SOCKET_SCOPE
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def test_socket_has_its_own_scope_and_the_path_of_docker_by_default() -> None:
    assert parse_socket({SOCKET_ROLE.name: "viewer"}) == LimitedSocket(
        "viewer", "", "/var/run/docker.sock"
    )
    assert parse_socket({}) is None


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({SOCKET_SCOPE.name: "*"}, f"needs {SOCKET_ROLE}"),
        ({SOCKET_ROLE.name: "a b"}, "name of a role"),
        ({SOCKET_ROLE.name: "viewer", SOCKET_SCOPE.name: "stack:other"}, "name of a scope"),
        ({SOCKET_ROLE.name: "viewer", SOCKET_PATH.name: "docker.sock"}, "absolute path"),
        ({SOCKET_ROLE.name: "viewer", SOCKET_PATH.name: "/a/../b"}, "absolute path"),
        ({SOCKET_ROLE.name: "viewer", SOCKET_PATH.name: "/a" * 54}, "absolute path"),
        ({SOCKET_ROLE.name: "viewer"}, "remove the mount"),
    ],
)
def test_invalid_labels_are_refused_with_a_hint(labels: dict[str, str], message: str) -> None:
    container = ContainerSpec(Mounts=[Mount(Type="bind", Source="/a", Target="/run/docker.sock")])

    with pytest.raises(InvalidSpec, match=message):
        check_socket_labels(
            ServiceSpec(Labels=labels, TaskTemplate=TaskSpec(ContainerSpec=container))
        )
