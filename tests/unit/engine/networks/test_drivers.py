"""A third-party network driver gets the same calls as the built-in drivers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

import pytest

from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.close_sandbox import close_sandbox
from engine.networks.connect import connect, disconnect
from engine.networks.core.network_options import NetworkOptions, NoSuchNetworkDriver
from engine.networks.create import create
from engine.networks.default_gateway import DefaultGateways
from engine.networks.driver import NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.host_and_none import HostNetworkChangeRefused, NoneNetworkConflict
from engine.networks.link import build_link_spec
from engine.networks.open_sandbox import open_sandbox
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.remove import remove
from engine.networks.sandbox import SandboxRequest
from skep.api.errors import Internal
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest
from tests.fakes.node import Daemon, Machine


class Acme(NetworkDriver):
    """A driver that records its calls; `failing` names the call that raises."""

    def __init__(self, env: NetworksEnv) -> None:
        self._env = env
        self.calls: list[str] = []
        self.failing = ""

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        return NetworkOptions(mtu=1400)

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        self._record("prepare")
        return network

    async def remove(self, network: NetworkRecord) -> None:
        self._record("remove")

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        return with_mac(claim_addresses(self._env.store, network, requested))

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        return build_link_spec(network, endpoint, default_gateways)

    async def join(self, network: NetworkRecord) -> None:
        self._record("join")

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        if any(endpoint.network_name == "far" for endpoint in endpoints):
            self._record("after_leave")

    def _record(self, name: str) -> None:
        self.calls.append(name)
        if name == self.failing:
            raise Internal(f"{name} failed")


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Yield a booted daemon."""
    daemon = Daemon(Machine())
    await daemon.boot()
    yield daemon
    await daemon.kill()


@pytest.fixture
def env(daemon: Daemon) -> NetworksEnv:
    """Return the daemon's network environment."""
    return daemon.env.networks


@pytest.fixture
def acme(env: NetworksEnv) -> Acme:
    """Register and return the driver `acme`."""
    driver = Acme(env)
    env.drivers.add("acme", driver)
    return driver


def sandbox_request(*networks: str) -> SandboxRequest:
    """Return the sandbox request of a container on these networks."""
    return SandboxRequest(
        container_id="box",
        container_name="box",
        hostname="box",
        endpoints={network: EndpointSettings() for network in networks},
    )


FAR = NetworkCreateRequest(Name="far", Driver="acme")


async def test_driver_is_called_from_network_create_to_remove(env: NetworksEnv, acme: Acme) -> None:
    await create(env, FAR)
    opened = await open_sandbox(env, sandbox_request("far"))
    await close_sandbox(env, "box")
    await remove(env, "far")

    assert opened.endpoints["far"].IPAddress
    assert acme.calls == ["prepare", "join", "after_leave", "remove"]


async def test_driver_is_called_on_connect_and_disconnect(env: NetworksEnv, acme: Acme) -> None:
    await create(env, FAR)
    await open_sandbox(env, sandbox_request("bridge"))
    await connect(env, "box", "far", EndpointSettings())
    await disconnect(env, "box", "far")

    assert acme.calls == ["prepare", "join", "after_leave"]


async def test_failed_prepare_leaves_no_network(env: NetworksEnv, acme: Acme) -> None:
    acme.failing = "prepare"

    with pytest.raises(Internal):
        await create(env, FAR)

    assert env.store.find("far") is None


async def test_failed_join_leaves_no_sandbox_and_no_address(env: NetworksEnv, acme: Acme) -> None:
    await create(env, FAR)
    (subnet,) = env.store.subnets(env.store.get("far").id)
    before = subnet.usage()
    acme.failing = "join"

    with pytest.raises(Internal):
        await open_sandbox(env, sandbox_request("far"))

    assert acme.calls == ["prepare", "join", "after_leave"]
    assert env.store.sandbox("box") is None
    assert before == subnet.usage()


async def test_daemon_starts_although_a_network_has_no_driver(daemon: Daemon, acme: Acme) -> None:
    """Containers on that network get an error that names the driver."""
    await create(daemon.env.networks, FAR)
    later = Daemon(daemon.machine)
    await later.boot()

    with pytest.raises(NoSuchNetworkDriver, match="acme"):
        await open_sandbox(later.env.networks, sandbox_request("far"))

    await later.kill()


@pytest.mark.parametrize(
    ("network", "refusal"), [("host", HostNetworkChangeRefused), ("none", NoneNetworkConflict)]
)
async def test_host_and_none_networks_reject_endpoints(
    env: NetworksEnv, network: str, refusal: type[Exception]
) -> None:
    with pytest.raises(refusal):
        await open_sandbox(env, sandbox_request(network))
