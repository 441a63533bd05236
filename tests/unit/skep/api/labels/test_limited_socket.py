"""The labels that give a service a limited socket."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.limited_socket import (
    PATH,
    ROLE,
    SCOPE,
    LimitedSocket,
    check_socket_labels,
    parse_socket,
)
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def test_socket_has_its_own_scope_and_the_path_of_docker_by_default() -> None:
    assert parse_socket({ROLE: "viewer"}) == LimitedSocket("viewer", "", "/var/run/docker.sock")
    assert parse_socket({}) is None


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        ({SCOPE: "*"}, f"needs the label {ROLE}"),
        ({ROLE: "a b"}, "name of a role"),
        ({ROLE: "viewer", SCOPE: "stack:other"}, "name of a scope"),
        ({ROLE: "viewer", PATH: "docker.sock"}, "absolute path"),
        ({ROLE: "viewer", PATH: "/a/../b"}, "absolute path"),
        ({ROLE: "viewer", PATH: "/a" * 54}, "absolute path"),
        ({ROLE: "viewer"}, "remove the mount"),
    ],
)
def test_invalid_labels_are_refused_with_a_hint(labels: dict[str, str], message: str) -> None:
    container = ContainerSpec(Mounts=[Mount(Type="bind", Source="/a", Target="/run/docker.sock")])

    with pytest.raises(InvalidSpec, match=message):
        check_socket_labels(
            ServiceSpec(Labels=labels, TaskTemplate=TaskSpec(ContainerSpec=container))
        )
