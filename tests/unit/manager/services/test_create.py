"""Create services."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.networks.operations import add_network, new_ingress_network
from manager.services.create import create_service
from manager.services.update import update_service
from skep.api.cluster_errors import IngressAttachment
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.small_cluster import small_cluster


async def test_service_cannot_attach_to_the_ingress_network() -> None:
    """The ingress network is reserved for published ports."""
    attached = TaskSpec(
        ContainerSpec=ContainerSpec(Image="busybox"),
        Networks=[NetworkAttachmentConfig(Target="ingress")],
    )
    async with small_cluster() as cluster:
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))

        with pytest.raises(IngressAttachment):
            await create_service(cluster.env, ServiceSpec(Name="web", TaskTemplate=attached))


async def test_published_port_without_an_ingress_network_gets_a_warning() -> None:
    def spec(name: str) -> ServiceSpec:
        return ServiceSpec(
            Name=name,
            TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="busybox")),
            EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=80)]),
        )

    async with small_cluster() as cluster:
        (warning,) = (await create_service(cluster.env, spec("early"))).Warnings
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))

        assert "no ingress network" in warning
        assert (await create_service(cluster.env, spec("web"))).Warnings is None


async def test_newer_spelling_of_a_label_is_stored_as_older_releases_read_it() -> None:
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox"))
    spec = ServiceSpec(Name="web", Labels={"skep.rebalance": "true"}, TaskTemplate=template)
    async with small_cluster() as cluster:
        service_id = (await create_service(cluster.env, spec)).ID
        created = cluster.store.view().services.require(service_id)
        changed = replace(spec, Labels={"skep.rebalance": "On", "skep.stateful": "never"})
        await update_service(cluster.env, service_id, created.meta.version_index, changed)
        updated = cluster.store.view().services.require(service_id)

    assert created.spec.Labels == {"skep.rebalance": "auto"}
    assert updated.spec.Labels == {"skep.rebalance": "auto", "skep.stateful": "false"}
