"""Warnings about the mounts of a service."""

from __future__ import annotations

import pytest

from api.types.container_spec import ContainerSpec
from api.types.containers import Mount
from api.types.services import ServiceSpec
from api.types.tasks import TaskSpec
from manager.core.validate.services import check_service_spec


@pytest.mark.parametrize(
    ("source", "advice"),
    [
        ("/var/lib/docker/", ["mount /var/lib/skep instead"]),
        ("/var/lib/docker/volumes", ["mount /var/lib/skep/volumes instead"]),
        ("/var/lib/docker-registry", []),
        ("/var/run/docker.sock", []),
    ],
)
def test_mount_of_dockers_data_root_names_path_to_write(source: str, advice: list[str]) -> None:
    container = ContainerSpec(Image="a", Mounts=[Mount(Type="bind", Source=source, Target="/x")])

    warnings = check_service_spec(
        ServiceSpec(Name="a", TaskTemplate=TaskSpec(ContainerSpec=container))
    )

    assert [warning.rpartition(": ")[2] for warning in warnings] == advice
