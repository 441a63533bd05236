"""Network and IPAM plugins that refuse, hang, disappear or answer nonsense."""

import asyncio
from contextlib import suppress

import pytest
from msgspec.structs import replace

from engine.networks.close_sandbox import close_sandbox
from engine.networks.connect import connect, disconnect
from engine.networks.create import NetworkExists, create
from engine.networks.open_sandbox import open_sandbox
from engine.networks.remove import remove
from engine.networks.restore import restore
from engine.networks.sandbox import SandboxRequest
from engine.plugins.networks.driver import RemoteDriver
from engine.ports.plugins import PluginUnavailable
from skep.api.errors import Forbidden, InvalidArgument, NoSuchNetwork, SkepError, Unavailable
from skep.api.types.networks import IPAM, EndpointSettings, IPAMConfig, NetworkCreateRequest
from tests.fakes.node import Daemon, Machine
from tests.fakes.plugins import FakePlugin, FakePlugins
from tests.support.waiting import until

FAR = NetworkCreateRequest(Name="far", Driver="acme", IPAM=IPAM("acme"))
JOINED = {"InterfaceName": {"SrcName": "acme0"}, "Gateway": "10.9.0.1"}
PAIRS = {
    "CreateNetwork": "DeleteNetwork",
    "CreateEndpoint": "DeleteEndpoint",
    "Join": "Leave",
    "ProgramExternalConnectivity": "RevokeExternalConnectivity",
}


class Acme(FakePlugin):
    """A plugin of both kinds; `held` has everything that it has allocated."""

    def __init__(self):
        super().__init__("acme", "NetworkDriver", "IpamDriver")
        self.held = set()
        self.handlers = {
            "NetworkDriver.GetCapabilities": lambda _: {"Scope": "local"},
            "IpamDriver.GetDefaultAddressSpaces": lambda _: {},
            "IpamDriver.RequestPool": self._request_pool,
            "IpamDriver.ReleasePool": lambda request: self.held.discard(request["PoolID"]),
            "IpamDriver.RequestAddress": self._request_address,
            "IpamDriver.ReleaseAddress": lambda request: self.held.discard(request["Address"]),
        }
        for method, undo in PAIRS.items():
            self._add_pair(method, undo)

    def _add_pair(self, method, undo):
        self.handlers |= {
            f"NetworkDriver.{method}": lambda r: (
                self.held.add((method, r.get("EndpointID"))) or JOINED
            ),
            f"NetworkDriver.{undo}": lambda r: self.held.discard((method, r.get("EndpointID"))),
        }

    def _request_pool(self, _):
        self.held.add("pool")
        return {"PoolID": "pool", "Pool": "10.9.0.0/24", "Data": None}

    def _request_address(self, request):
        address = request["Address"] or min({f"10.9.0.{n}" for n in range(1, 10)} - self.held)
        self.held.add(address)
        return {"Address": f"{address}/24"}

    def list_methods(self):
        return [method.partition(".")[2] for method, _ in self.calls if ".Get" not in method]

    async def pause(self, method, operation):
        """Start an operation; return its task, and the event that lets `method` answer."""
        handler, resume = self.handlers[method], asyncio.Event()
        self.calls.clear()

        async def wait(request):
            await resume.wait()
            return handler(request)

        self.handlers[method] = wait
        task = asyncio.create_task(operation)
        await until(lambda: method in dict(self.calls))
        return task, resume


class PluginNode:
    """The networks of a fake node with the plugin `acme`. `boot` replaces its daemon."""

    def __init__(self):
        self.machine, self.acme, self.driver = Machine(), Acme(), None
        self.plugins = FakePlugins(self.acme)

    async def boot(self, running=()):
        if self.driver:
            await self.driver.close()
        self.machine.effects_left = None
        self.plugins.users.clear()
        self.env = Daemon(self.machine).env.networks
        self.driver = RemoteDriver(self.env, self.plugins, self.machine.records, self.machine.clock)
        self.env.drivers.create_plugin_driver = lambda: asyncio.sleep(0, self.driver)
        await restore(self.env, running)

    async def start(self, name="box", network="far"):
        endpoints = {network: EndpointSettings()}
        request = SandboxRequest(
            container_id=name, container_name=name, hostname=name, endpoints=endpoints
        )
        return (await open_sandbox(self.env, request)).endpoints[network]

    async def create_and_start(self):
        await create(self.env, FAR)
        return await self.start()

    async def assert_clean_after_removal(self):
        with suppress(NoSuchNetwork):
            await remove(self.env, "far")
        await self.driver.close()
        assert (self.acme.held, self.plugins.users) == (set(), set())
        assert await self.machine.records.load("network undo") == {}


@pytest.fixture
async def node():
    node = PluginNode()
    await node.boot()
    yield node
    await node.driver.close()


@pytest.mark.parametrize("request_", [FAR, replace(FAR, IPAM=None)])
async def test_start_without_the_plugin_has_the_error_that_restart_policies_retry(node, request_):
    await create(node.env, request_)
    node.plugins.plugins.clear()
    with pytest.raises(Unavailable, match='network far: plugin "acme" not found'):
        await node.start()
    node.plugins.add(node.acme)
    await node.assert_clean_after_removal()


async def test_everything_is_released_in_reverse_order(node):
    await node.create_and_start()
    node.acme.calls.clear()
    await close_sandbox(node.env, "box")
    await node.assert_clean_after_removal()
    assert node.acme.list_methods() == [
        *("RevokeExternalConnectivity", "Leave", "DeleteEndpoint", "ReleaseAddress"),
        *("DeleteNetwork", "ReleaseAddress", "ReleasePool"),
    ]


@pytest.mark.parametrize(
    ("method", "response"),
    [
        *((f"NetworkDriver.{method}", {"Err": "no"}) for method in PAIRS),
        *((f"NetworkDriver.{method}", [1]) for method in PAIRS),
        ("IpamDriver.RequestPool", {"Error": "no"}),
        *(("IpamDriver.RequestPool", {"Pool": pool}) for pool in ("", "10.9.0.0/99", "fd00::/64")),
        *(("IpamDriver.RequestAddress", {"Address": ip}) for ip in ("", "10.9.0.1", "10.8.0.1/24")),
        ("IpamDriver.RequestAddress", {"Address": "10.9.0.1/24"}),  # the same for everybody
        ("NetworkDriver.CreateEndpoint", {"Interface": {"Address": "10.9.0.77/24"}}),
        ("NetworkDriver.CreateEndpoint", {"Interface": {"MacAddress": "x"}}),
        ("NetworkDriver.Join", {"InterfaceName": None}),
        ("NetworkDriver.Join", {"InterfaceName": {"SrcName": "a", "DstPrefix": "../x"}}),
        ("NetworkDriver.Join", JOINED | {"Gateway": "fd00::1"}),
        ("NetworkDriver.Join", JOINED | {"StaticRoutes": [{"Destination": "x"}]}),
    ],
)
async def test_bad_response_names_the_plugin_and_leaves_nothing(node, method, response):
    node.acme.handlers[method] = lambda _: response
    with pytest.raises(SkepError, match=f"plugin acme: {method}"):
        await node.create_and_start()
    await node.assert_clean_after_removal()


@pytest.mark.parametrize("method", ["IpamDriver.RequestPool", "NetworkDriver.Join"])
async def test_cancelled_call_is_undone_after_its_answer(node, method):
    task, resume = await node.acme.pause(method, node.create_and_start())
    task.cancel()
    resume.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    await node.assert_clean_after_removal()


@pytest.mark.parametrize("effects", range(22))
async def test_failed_write_at_any_step_is_repaired_by_the_next_start(node, effects):
    node.machine.effects_left = effects
    with suppress(SkepError):
        await node.create_and_start()
        await close_sandbox(node.env, "box")
        await remove(node.env, "far")
    await node.boot()
    await node.assert_clean_after_removal()


async def test_hanging_plugin_holds_only_its_networks_name_and_subnet(node):
    task, resume = await node.acme.pause("NetworkDriver.CreateNetwork", create(node.env, FAR))
    await create(node.env, NetworkCreateRequest(Name="near"))
    with pytest.raises(NetworkExists):
        await create(node.env, NetworkCreateRequest(Name="far"))
    with pytest.raises(Forbidden, match="overlaps"):
        await create(
            node.env, NetworkCreateRequest(Name="x", IPAM=IPAM(Config=[IPAMConfig("10.9.0.0/24")]))
        )
    resume.set()
    await task


async def test_removal_of_the_network_during_a_join_fails_the_start(node):
    task, resume = await node.acme.pause("NetworkDriver.Join", node.create_and_start())
    await remove(node.env, "far")
    resume.set()
    with pytest.raises(NoSuchNetwork):
        await task
    await node.assert_clean_after_removal()


async def test_absent_plugin_gets_its_releases_later_even_after_a_restart(node):
    await node.create_and_start()
    node.acme.is_away = True
    await close_sandbox(node.env, "box")
    await remove(node.env, "far")
    await node.boot()
    node.acme.is_away = False
    await until(lambda: node.machine.clock.advance(60) or not node.acme.held)


async def test_delayed_release_precedes_the_next_request(node):
    first = await node.create_and_start()
    node.acme.is_away = True
    await close_sandbox(node.env, "box")
    with pytest.raises(PluginUnavailable):
        await node.start()
    node.acme.is_away = False
    assert (await node.start()).IPAddress == first.IPAddress


async def test_release_that_always_fails_does_not_block_the_plugin(node):
    await node.create_and_start()
    node.acme.handlers["NetworkDriver.Leave"] = lambda _: "panic"
    await close_sandbox(node.env, "box")
    assert (await node.start()).IPAddress == "10.9.0.2"


async def test_plugin_without_storage_is_told_its_addresses_after_a_restart(node):
    node.acme.handlers["IpamDriver.GetCapabilities"] = lambda _: {"RequiresRequestReplay": True}
    await node.create_and_start()
    node.acme.held.clear()
    await node.boot(running=["box"])
    assert (await node.start("second")).IPAddress == "10.9.0.3"
    assert [name for name, _ in node.plugins.users] == ["acme"]


async def test_ipam_plugin_gets_the_mac_address_that_it_requires(node):
    node.acme.handlers["IpamDriver.GetCapabilities"] = lambda _: {"RequiresMACAddress": True}
    await create(node.env, replace(FAR, Driver="bridge"))
    endpoint = await node.start()
    assert [*node.acme.calls[-1][1]["Options"].values()] == [endpoint.MacAddress]


async def test_external_connectivity_follows_the_default_route(node):
    await node.create_and_start()
    node.acme.calls.clear()
    await connect(node.env, "box", "bridge", EndpointSettings(GwPriority=1))
    await disconnect(node.env, "box", "bridge")
    assert node.acme.list_methods() == ["RevokeExternalConnectivity", "ProgramExternalConnectivity"]


async def test_global_scope_is_refused(node):
    node.acme.handlers["NetworkDriver.GetCapabilities"] = lambda _: {"Scope": "global"}
    with pytest.raises(InvalidArgument, match="acme has the scope 'global'"):
        await create(node.env, FAR)


async def test_bridge_with_null_ipam_is_refused(node):
    with pytest.raises(InvalidArgument, match="a bridge needs a subnet"):
        await create(node.env, NetworkCreateRequest(Name="net", IPAM=IPAM("null")))
