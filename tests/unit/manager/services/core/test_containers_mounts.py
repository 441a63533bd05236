"""Warnings about the mounts of a service."""

from __future__ import annotations

import pytest

from manager.services.core.services import check_service_spec
from manager.state.objects.node import Node
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.nodes import EngineDescription, NodeDescription, PluginDescription
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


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


@pytest.mark.parametrize(("kinds", "count"), [(["Paths", "Paths"], 0), (["Paths", "Log"], 1)])
def test_warning_ends_when_all_nodes_have_docker_paths(kinds: list[str], count: int) -> None:
    mount = Mount(Type="bind", Source="/var/lib/docker", Target="/x")
    task = TaskSpec(ContainerSpec=ContainerSpec(Image="a", Mounts=[mount]))
    engines = [EngineDescription(Plugins=[PluginDescription(kind, "docker")]) for kind in kinds]
    nodes = [Node(id="n", description=NodeDescription(Engine=engine)) for engine in engines]

    assert len(check_service_spec(ServiceSpec(Name="a", TaskTemplate=task), nodes=nodes)) == count
