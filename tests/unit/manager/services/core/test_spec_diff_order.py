"""A deploy keeps the tasks of a service whose spec differs only in an order without meaning."""

from __future__ import annotations

from manager.services.core.spec_diff import keep_equivalent_template
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.configs import ConfigReference
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import FileTarget
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def _make_spec(*numbers: int) -> ServiceSpec:
    configs = [ConfigReference(File=FileTarget(Name=f"/{n}"), ConfigName="a") for n in numbers]
    return ServiceSpec(
        TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Configs=configs)),
        EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=n) for n in numbers]),
    )


def test_other_order_of_ports_and_configs_keeps_the_stored_spec() -> None:
    assert keep_equivalent_template(_make_spec(2, 1), _make_spec(1, 2)) == _make_spec(2, 1)


def test_other_ports_and_configs_replace_the_stored_spec() -> None:
    assert keep_equivalent_template(_make_spec(2, 1), _make_spec(1, 3)) == _make_spec(1, 3)
