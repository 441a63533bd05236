"""Options that conflict with a network mode, and links to containers without their own network."""

from __future__ import annotations

import msgspec
import pytest

from engine.containers.create import create
from engine.containers.links import LinkTargetNotOnBridge, linked_hosts
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes.node import Machine
from tests.unit.engine.containers.lifecycle import create_container, run_container
from tests.unit.engine.containers.networked import boot_daemon


def with_address(mode, **address):
    endpoints = {"EndpointsConfig": {mode: {"IPAMConfig": address}}}
    return {"HostConfig": {"NetworkMode": mode}, "NetworkingConfig": endpoints}


ADDRESS_REFUSAL = "user specified IP address is supported on user defined networks only"
CONFLICTS = [
    (with_address("none", IPv4Address="10.0.0.9"), ADDRESS_REFUSAL, "IPv4Address is ignored"),
    (with_address("host", IPv6Address="fd00::9"), ADDRESS_REFUSAL, "IPv6Address is ignored"),
    (with_address("container:db", IPv4Address="10.0.0.9"), ADDRESS_REFUSAL, "IPv4Address is"),
    (
        {"HostConfig": {"NetworkMode": "container:db"}, "ExposedPorts": {"80/tcp": {}}},
        "conflicting options: port exposing and the container type network mode",
        "the compatibility level 0.5.0 refuses this",
    ),
]


@pytest.fixture
async def daemon():
    """Yield a daemon that runs the container `db`."""
    daemon = await boot_daemon(Machine())
    await run_container(daemon, HostConfig(), "db")
    yield daemon
    await daemon.kill()


@pytest.mark.parametrize(("fields", "refusal", "warning"), CONFLICTS)
async def test_conflict_is_refused_from_level_0_5_and_a_warning_below(
    daemon, fields, refusal, warning
):
    request = msgspec.convert({"Image": "busybox", **fields}, ContainerCreateRequest)

    with pytest.raises(InvalidArgument, match=refusal):
        await create(daemon.env, request, "web", admission=UNRESTRICTED)
    daemon.env.settings.compatibility_level = CompatibilityLevel.V0_4
    response = await create(daemon.env, request, "web", admission=UNRESTRICTED)

    assert [warning in text for text in response.Warnings] == [True]


async def test_foreign_link_local_address_is_refused_from_level_0_4_and_a_warning_below(daemon):
    fields = with_address("bridge", LinkLocalIPs=["10.9.10.11"])
    request = msgspec.convert({"Image": "busybox", **fields}, ContainerCreateRequest)

    with pytest.raises(InvalidArgument, match="not link local"):
        await create(daemon.env, request, "web", admission=UNRESTRICTED)
    daemon.env.settings.compatibility_level = CompatibilityLevel.V0_3
    response = await create(daemon.env, request, "web", admission=UNRESTRICTED)

    assert response.Warnings == ["provided link local IP is not link local: 10.9.10.11"]


async def test_link_to_a_container_in_anothers_network_goes_to_that_other(daemon):
    await run_container(daemon, HostConfig(NetworkMode="container:db"), "sidecar")
    await run_container(daemon, HostConfig(NetworkMode="container:sidecar"), "second")

    web = daemon.store.get(await run_container(daemon, HostConfig(Links=["second:sql"]), "web"))

    address = daemon.store.resolve("db").endpoints["bridge"].IPAddress
    assert web.host_config.Links == ["db:sql"]
    assert f"sql:{address}" in linked_hosts(daemon.env, web)


async def test_link_to_containers_that_join_each_other_ends(daemon):
    await create_container(daemon, HostConfig(NetworkMode="container:two"), "one")
    await create_container(daemon, HostConfig(NetworkMode="container:one"), "two")

    web = daemon.store.get(await create_container(daemon, HostConfig(Links=["one"]), "web"))

    assert web.host_config.Links == ["one"]


async def test_link_to_a_running_container_off_the_default_bridge_names_that_cause(daemon):
    await run_container(daemon, HostConfig(NetworkMode="none"), "alone")

    with pytest.raises(LinkTargetNotOnBridge, match="Cannot link to /alone, as it does not belong"):
        await run_container(daemon, HostConfig(Links=["alone"]), "web")
