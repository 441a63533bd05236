"""Create containers atomically."""

from __future__ import annotations

import pytest

from engine.containers.create import create
from engine.networks.create import create as create_network
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal, InvalidArgument, NoSuchImage, SkepError
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount
from skep.api.types.networks import NetworkCreateRequest, PortBinding
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import VOLUMES, create_container


@pytest.mark.parametrize("step", ["tree.acquire"])
async def test_failed_create_is_rolled_back(daemon: Daemon, step: str) -> None:
    """The name, the record and the volumes are released."""
    before = set(daemon.machine.records.documents)
    daemon.machine.failing = {step}

    with pytest.raises(Internal):
        await create_container(daemon, VOLUMES)

    assert daemon.machine.held == set()
    assert daemon.machine.disk.present == set()
    assert before == set(daemon.machine.records.documents)
    daemon.machine.failing = set()
    await create_container(daemon)


async def test_create_on_a_full_disk_releases_the_name(daemon: Daemon) -> None:
    daemon.machine.records.is_failing = True

    with pytest.raises(Internal):
        await create_container(daemon)

    daemon.machine.records.is_failing = False
    assert daemon.store.all() == []
    await create_container(daemon)


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (ContainerCreateRequest(Image="nosuch"), NoSuchImage),
        (ContainerCreateRequest(Image="busybox", WorkingDir="x"), SkepError),
        (
            ContainerCreateRequest(
                Image="busybox",
                HostConfig=HostConfig(Mounts=[Mount(Type="bind", Source="/no", Target="/t")]),
            ),
            SkepError,
        ),
        (
            ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(Memory=1000)),
            SkepError,
        ),
        (
            ContainerCreateRequest(
                Image="busybox", HostConfig=HostConfig(PidMode="container:nosuch")
            ),
            InvalidArgument,
        ),
        (
            ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(Runtime="nosuch")),
            SkepError,
        ),
    ],
)
async def test_invalid_create_request_leaves_nothing(
    daemon: Daemon, request_: ContainerCreateRequest, error: type[SkepError]
) -> None:
    """The name is released too."""
    before = set(daemon.machine.records.documents)

    with pytest.raises(error):
        await create(daemon.env, request_, "c1", admission=UNRESTRICTED)

    assert before == set(daemon.machine.records.documents)
    assert daemon.machine.held == set()
    await create_container(daemon)


@pytest.mark.parametrize(
    ("network", "is_warned"), [("none", True), ("inner", True), ("bridge", False), ("new", False)]
)
async def test_unpublishable_ports_cause_a_warning(
    daemon: Daemon, network: str, *, is_warned: bool
) -> None:
    """The container may be connected to a suitable network later, so it is still created."""
    await create_network(daemon.env.networks, NetworkCreateRequest(Name="inner", Internal=True))
    host = HostConfig(NetworkMode=network, PortBindings={"80/tcp": [PortBinding("", "8080")]})

    response = await create(
        daemon.env,
        ContainerCreateRequest(Image="busybox", HostConfig=host),
        "c1",
        admission=UNRESTRICTED,
    )

    assert is_warned == any("ports are discarded" in warning for warning in response.Warnings)
