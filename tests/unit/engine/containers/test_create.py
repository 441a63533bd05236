"""Create containers, all or nothing."""

from __future__ import annotations

import pytest

from api.errors import Internal, InvalidArgument, NoSuchImage, SkepError
from api.types.containers import ContainerCreateRequest, HostConfig, Mount
from api.types.networks import NetworkCreateRequest, PortBinding
from engine.containers.create import create
from engine.networks.create import create as create_network
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import VOLUMES, make


@pytest.mark.parametrize("step", ["tree.take"])
async def test_a_failing_create_leaves_nothing(daemon: Daemon, step: str) -> None:
    """Name, record and volumes are given back."""
    before = set(daemon.machine.records.documents)
    daemon.machine.failing = {step}

    with pytest.raises(Internal):
        await make(daemon, VOLUMES)

    assert daemon.machine.held == set()
    assert daemon.machine.disk.present == set()
    assert before == set(daemon.machine.records.documents)
    daemon.machine.failing = set()
    await make(daemon)


async def test_a_create_without_room_for_its_record_leaves_nothing(daemon: Daemon) -> None:
    """A full disk: the name is free afterwards."""
    daemon.machine.records.is_failing = True

    with pytest.raises(Internal):
        await make(daemon)

    daemon.machine.records.is_failing = False
    assert daemon.store.all() == []
    await make(daemon)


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
                Image="busybox", HostConfig=HostConfig(NetworkMode="container:nosuch")
            ),
            InvalidArgument,
        ),
        (
            ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(Runtime="nosuch")),
            SkepError,
        ),
    ],
)
async def test_a_refused_create_leaves_nothing(
    daemon: Daemon, request_: ContainerCreateRequest, error: type[SkepError]
) -> None:
    """Not even the name."""
    before = set(daemon.machine.records.documents)

    with pytest.raises(error):
        await create(daemon.env, request_, "c1")

    assert before == set(daemon.machine.records.documents)
    assert daemon.machine.held == set()
    await make(daemon)


@pytest.mark.parametrize(
    ("network", "is_warned"), [("none", True), ("inner", True), ("bridge", False), ("new", False)]
)
async def test_ports_that_no_network_can_publish_are_told_of(
    daemon: Daemon, network: str, *, is_warned: bool
) -> None:
    """A container may get such a network later, so it is made all the same."""
    await create_network(daemon.env.networks, NetworkCreateRequest(Name="inner", Internal=True))
    host = HostConfig(NetworkMode=network, PortBindings={"80/tcp": [PortBinding("", "8080")]})

    made = await create(daemon.env, ContainerCreateRequest(Image="busybox", HostConfig=host), "c1")

    assert is_warned == any("ports are discarded" in each for each in made.Warnings)
