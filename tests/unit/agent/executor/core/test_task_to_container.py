"""Converting a task to the request that creates its container."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from agent.executor.core.task_to_container import build_task_container, task_name
from skep.api.errors import InvalidArgument, NoSuchNetwork, Unsupported
from skep.api.templates.errors import TemplateError
from skep.api.types.cluster.assignments import AssignedNetwork, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork, NetworkSpec, PortConfig
from skep.api.types.container_spec import (
    AppArmorOptions,
    ContainerSpec,
    CredentialSpec,
    DNSConfig,
    Privileges,
    SeccompOptions,
    SELinuxContext,
)
from skep.api.types.containers import (
    ContainerCreateRequest,
    HealthConfig,
    HostConfig,
    Mount,
    Ulimit,
)
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings, PortBinding
from skep.api.types.objects import Driver
from skep.api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    Limit,
    NamedGenericResource,
    ResourceObject,
    ResourceRequirements,
)
from skep.api.types.tasks import TaskSpec
from tests.unit.agent.executor.core.samples import NODE, TASK


def request_of(task: AssignedTask = TASK, **spec: Any) -> ContainerCreateRequest:
    """Return the request for a task whose container spec has these fields."""
    container = ContainerSpec(**{"Image": "nginx", **spec})
    changed = replace(task, Spec=replace(task.Spec, ContainerSpec=container))
    return build_task_container(changed, NODE, {}).request


def host_config_of(task: AssignedTask = TASK, **spec: Any) -> HostConfig:
    """Return the `HostConfig` of that request."""
    result = request_of(task, **spec).HostConfig
    assert result is not None
    return result


def with_resources(**resources: Any) -> AssignedTask:
    """Return a task with these requirements."""
    return replace(TASK, Spec=TaskSpec(Resources=ResourceRequirements(**resources)))


def test_names_are_service_slot_and_id() -> None:
    """Scripts parse these names."""
    assert task_name(TASK) == "web.3.t1"
    assert task_name(replace(TASK, Slot=0)) == "web.n1.t1", "a global service's slot is the node"


def test_labels_combine_spec_and_swarm_labels() -> None:
    expected = {
        "app": "web",
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": "t1",
        "com.docker.swarm.task.name": "web.3.t1",
        "com.docker.swarm.node.id": "n1",
        "com.docker.swarm.service.id": "s1",
        "com.docker.swarm.service.name": "web",
    }

    assert (
        request_of(Labels={"app": "web", "com.docker.swarm.task.id": "forged"}).Labels == expected
    )


def test_command_and_arguments() -> None:
    """A command replaces the entrypoint; arguments alone keep it."""
    command = request_of(Command=["sh", "-c"], Args=["true"])
    assert (command.Entrypoint, command.Cmd) == (["sh", "-c"], ["true"])

    arguments = request_of(Args=["true"])
    assert (arguments.Entrypoint, arguments.Cmd) == (None, ["true"])

    nothing = request_of()
    assert (nothing.Entrypoint, nothing.Cmd) == (None, None)


def test_spec_fields_map_to_container_config() -> None:
    probe = HealthConfig(Test=["CMD", "true"])
    result = request_of(
        Dir="/srv",
        User="1:2",
        TTY=True,
        OpenStdin=True,
        StopSignal="SIGINT",
        StopGracePeriod=1_500_000_000,
        Healthcheck=probe,
    )

    assert (
        result.WorkingDir,
        result.User,
        result.Tty,
        result.OpenStdin,
        result.StopSignal,
        result.StopTimeout,
        result.Healthcheck,
    ) == ("/srv", "1:2", True, True, "SIGINT", 2, probe)
    assert (
        request_of().StopSignal,
        request_of().StopTimeout,
        request_of().Healthcheck,
    ) == (UNSET, None, UNSET)


def test_spec_fields_map_to_host_config() -> None:
    mount = Mount(Type="tmpfs", Target="/tmp")
    result = host_config_of(
        Groups=["audio"],
        ReadOnly=True,
        Init=True,
        Sysctls={"net.core.somaxconn": "1"},
        CapabilityAdd=["CAP_NET_ADMIN"],
        CapabilityDrop=["ALL"],
        Ulimits=[Ulimit("nofile", 2, 1)],
        OomScoreAdj=7,
        Mounts=[mount],
        DNSConfig=DNSConfig(Nameservers=["1.1.1.1"], Search=["x"], Options=["ndots:2"]),
        Hosts=["10.0.0.1 db db.local", "10.0.0.2"],
    )

    assert result == HostConfig(
        GroupAdd=["audio"],
        ReadonlyRootfs=True,
        Init=True,
        Sysctls={"net.core.somaxconn": "1"},
        CapAdd=["CAP_NET_ADMIN"],
        CapDrop=["ALL"],
        Ulimits=[Ulimit("nofile", 2, 1)],
        OomScoreAdj=7,
        Mounts=[mount],
        Dns=["1.1.1.1"],
        DnsSearch=["x"],
        DnsOptions=["ndots:2"],
        ExtraHosts=["db:10.0.0.1", "db.local:10.0.0.1"],
    )


def test_placeholders_are_filled_in() -> None:
    result = request_of(
        Hostname="{{.Service.Name}}-{{.Task.Slot}}",
        Env=["NODE={{.Node.Hostname}}", 'TIER={{index .Service.Labels "tier"}}'],
        Mounts=[Mount(Type="volume", Source="data-{{.Task.Slot}}", Target="/data")],
    )

    assert (result.Hostname, result.Env) == ("web-3", ["NODE=host0", "TIER=front"])
    assert result.HostConfig is not None
    assert result.HostConfig.Mounts
    assert result.HostConfig.Mounts[0].Source == "data-3"


def test_unknown_placeholder_is_refused() -> None:
    with pytest.raises(TemplateError):
        request_of(Hostname="{{.Nonsense}}")


def test_limits_and_reservations() -> None:
    task = with_resources(
        Limits=Limit(NanoCPUs=500_000_000, MemoryBytes=100 << 20, Pids=10),
        Reservations=ResourceObject(MemoryBytes=50 << 20),
        SwapBytes=10 << 20,
        MemorySwappiness=5,
    )

    result = host_config_of(task)

    assert (
        result.NanoCpus,
        result.Memory,
        result.PidsLimit,
        result.MemoryReservation,
        result.MemorySwap,
        result.MemorySwappiness,
    ) == (500_000_000, 100 << 20, 10, 0, 110 << 20, 5)


def test_swap_needs_memory_limit() -> None:
    with pytest.raises(InvalidArgument, match="needs a memory limit"):
        host_config_of(with_resources(SwapBytes=1))
    assert host_config_of(with_resources(SwapBytes=-1)).MemorySwap == -1


def test_generic_resources_become_environment_variables() -> None:
    named = [
        GenericResource(NamedResourceSpec=NamedGenericResource(Kind="gpu", Value=name))
        for name in ("a", "b")
    ]
    counted = GenericResource(DiscreteResourceSpec=DiscreteGenericResource(Kind="ssd", Value=2))

    result = request_of(replace(TASK, GenericResources=[*named, counted]), Env=["A=1"])

    assert result.Env == ["A=1", "DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=2"]


def test_target_port_is_published_on_each_of_its_host_ports() -> None:
    ports = [PortConfig(TargetPort=80, PublishedPort=n, PublishMode="host") for n in (8080, 8081)]

    bindings = host_config_of(replace(TASK, Ports=ports)).PortBindings

    assert bindings == {"80/tcp": [PortBinding(HostPort="8080"), PortBinding(HostPort="8081")]}


def test_only_host_mode_ports_are_published() -> None:
    task = replace(
        TASK,
        Ports=[
            PortConfig(TargetPort=80, PublishedPort=8080, PublishMode="host"),
            PortConfig(TargetPort=53, Protocol="udp", PublishMode="host"),
            PortConfig(TargetPort=443, PublishedPort=8443, PublishMode="ingress"),
        ],
    )

    assert host_config_of(task).PortBindings == {
        "80/tcp": [PortBinding(HostPort="8080")],
        "53/udp": [PortBinding(HostPort="")],
    }
    assert request_of(task).ExposedPorts == {"80/tcp": {}, "53/udp": {}}


def test_the_log_driver_is_the_tasks() -> None:
    result = host_config_of(
        replace(TASK, LogDriver=Driver("json-file", {"max-size": "1m"}))
    ).LogConfig

    assert (result.Type, result.Config) == ("json-file", {"max-size": "1m"})


@pytest.mark.parametrize(
    ("privileges", "expected"),
    [
        (Privileges(NoNewPrivileges=True), ["no-new-privileges=true"]),
        (Privileges(AppArmor=AppArmorOptions("disabled")), ["apparmor=unconfined"]),
        (Privileges(AppArmor=AppArmorOptions("default")), None),
        (Privileges(Seccomp=SeccompOptions(Mode="unconfined")), ["seccomp=unconfined"]),
        (Privileges(Seccomp=SeccompOptions(Mode="custom", Profile=b"{}")), ["seccomp={}"]),
        (Privileges(SELinuxContext=SELinuxContext(Disable=True)), ["label=disable"]),
        (
            Privileges(SELinuxContext=SELinuxContext(User="u", Level="s0")),
            ["label=user:u", "label=level:s0"],
        ),
    ],
)
def test_privileges_are_security_options(
    privileges: Privileges, expected: list[str] | None
) -> None:
    assert host_config_of(Privileges=privileges).SecurityOpt == expected


def test_unsupported_features_are_refused() -> None:
    with pytest.raises(Unsupported, match="Windows"):
        request_of(Privileges=Privileges(CredentialSpec=CredentialSpec(File="x")))
    with pytest.raises(Unsupported, match='runtime "plugin"'):
        build_task_container(replace(TASK, Spec=TaskSpec(Runtime="plugin")), NODE, {})
    with pytest.raises(Unsupported, match="volumes"):
        request_of(Mounts=[Mount(Type="cluster", Source="v", Target="/v")])


def test_missing_network_is_refused() -> None:
    """The network was removed while the task was on its way."""
    with pytest.raises(NoSuchNetwork, match="network gone not found"):
        build_task_container(replace(TASK, Networks=[AssignedNetwork(NetworkID="gone")]), NODE, {})


def test_predefined_network_sets_mode_and_overlays_become_endpoints() -> None:
    networks = {
        "h": ClusterNetwork(
            ID="h", Spec=NetworkSpec(Name="host", Labels={"com.docker.swarm.predefined": "true"})
        ),
        "o": ClusterNetwork(ID="o", Spec=NetworkSpec(Name="overlay")),
        "i": ClusterNetwork(ID="i", Spec=NetworkSpec(Name="ingress", Ingress=True)),
    }

    on_host = build_task_container(
        replace(TASK, Networks=[AssignedNetwork(NetworkID="i"), AssignedNetwork(NetworkID="h")]),
        NODE,
        networks,
    ).request
    on_overlay = build_task_container(
        replace(
            TASK,
            Networks=[
                AssignedNetwork(NetworkID="i", Addresses=["10.0.0.5/24"]),
                AssignedNetwork(
                    NetworkID="o", Addresses=["10.0.1.5/24", "fd00::5/64"], Aliases=["web"]
                ),
            ],
        ),
        NODE,
        networks,
    ).request

    assert on_host.HostConfig is not None
    assert (on_host.HostConfig.NetworkMode, on_host.NetworkingConfig) == ("host", None)
    assert on_overlay.HostConfig is not None
    assert on_overlay.HostConfig.NetworkMode == "o"
    assert on_overlay.NetworkingConfig is not None
    assert on_overlay.NetworkingConfig.EndpointsConfig == {
        "i": EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.0.5")),
        "o": EndpointSettings(
            IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.1.5", IPv6Address="fd00::5")
        ),
    }
