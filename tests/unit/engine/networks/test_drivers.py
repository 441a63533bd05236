"""A driver that the engine does not know serves networks as the built-in ones do."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

import pytest

from api.errors import Internal
from api.types.networks import EndpointSettings, NetworkCreateRequest
from engine.core.networks.network_options import NetworkOptions, NoSuchNetworkDriver
from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.close_sandbox import close_sandbox
from engine.networks.connect import connect
from engine.networks.create import create
from engine.networks.default_gateway import DefaultGateways
from engine.networks.disconnect import disconnect
from engine.networks.driver import NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.host_and_none import HostNetwork, NoneNetwork
from engine.networks.link import bridge_link
from engine.networks.open_sandbox import open_sandbox
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.remove import remove
from engine.networks.sandbox import SandboxRequest
from engine.ports.network import LinkSpec
from tests.fakes.node import Daemon, Machine


class Acme(NetworkDriver):
    """Notes its calls; `failing` names one that fails."""

    def __init__(self, env: NetworksEnv) -> None:
        self._env = env
        self.calls: list[str] = []
        self.failing = ""

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        return NetworkOptions(mtu=1400)

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        self._note("prepare")
        return network

    async def remove(self, network: NetworkRecord) -> None:
        self._note("remove")

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        return with_mac(claim_addresses(self._env.store, network, requested))

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        return bridge_link(network, endpoint, default_gateways)

    async def join(self, network: NetworkRecord) -> None:
        self._note("join")

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        if any(endpoint.network_name == "far" for endpoint in endpoints):
            self._note("left")

    def _note(self, name: str) -> None:
        self.calls.append(name)
        if name == self.failing:
            raise Internal(f"{name} failed")


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Lend a daemon."""
    daemon = Daemon(Machine())
    await daemon.boot()
    yield daemon
    await daemon.kill()


@pytest.fixture
def env(daemon: Daemon) -> NetworksEnv:
    """Return its networks."""
    return daemon.env.networks


@pytest.fixture
def acme(env: NetworksEnv) -> Acme:
    """Return a driver that serves networks of the kind acme."""
    driver = Acme(env)
    env.drivers.add("acme", driver)
    return driver


def box(*networks: str) -> SandboxRequest:
    """Return a container on networks."""
    return SandboxRequest(
        container_id="box",
        container_name="box",
        hostname="box",
        endpoints={network: EndpointSettings() for network in networks},
    )


FAR = NetworkCreateRequest(Name="far", Driver="acme")


async def test_a_driver_follows_a_container_from_its_start_to_its_end(
    env: NetworksEnv, acme: Acme
) -> None:
    await create(env, FAR)
    opened = await open_sandbox(env, box("far"))
    await close_sandbox(env, "box")
    await remove(env, "far")

    assert opened.endpoints["far"].IPAddress
    assert ["prepare", "join", "left", "remove"] == acme.calls


async def test_a_driver_follows_connections(env: NetworksEnv, acme: Acme) -> None:
    await create(env, FAR)
    await open_sandbox(env, box("bridge"))
    await connect(env, "box", "far", EndpointSettings())
    await disconnect(env, "box", "far")

    assert ["prepare", "join", "left"] == acme.calls


async def test_a_network_that_cannot_be_prepared_is_not_there(env: NetworksEnv, acme: Acme) -> None:
    acme.failing = "prepare"

    with pytest.raises(Internal):
        await create(env, FAR)

    assert env.store.find("far") is None


async def test_a_join_that_fails_leaves_no_sandbox_and_no_address(
    env: NetworksEnv, acme: Acme
) -> None:
    await create(env, FAR)
    (subnet,) = env.store.subnets(env.store.get("far").id)
    before = subnet.usage()
    acme.failing = "join"

    with pytest.raises(Internal):
        await open_sandbox(env, box("far"))

    assert ["prepare", "join", "left"] == acme.calls
    assert env.store.sandbox("box") is None
    assert before == subnet.usage()


async def test_a_network_whose_driver_is_gone_keeps_no_daemon_from_starting(
    daemon: Daemon, acme: Acme
) -> None:
    """Its containers hear what is missing."""
    await create(daemon.env.networks, FAR)
    later = Daemon(daemon.machine)
    await later.boot()

    with pytest.raises(NoSuchNetworkDriver, match="acme"):
        await open_sandbox(later.env.networks, box("far"))

    await later.kill()


@pytest.mark.parametrize(("network", "refusal"), [("host", HostNetwork), ("none", NoneNetwork)])
async def test_no_endpoint_is_made_where_there_can_be_none(
    env: NetworksEnv, network: str, refusal: type[Exception]
) -> None:
    with pytest.raises(refusal):
        await open_sandbox(env, box(network))
