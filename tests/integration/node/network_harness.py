"""A networking environment on the real kernel, with a private bridge and firewall table."""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

import structlog

from engine.events.bus import EventBus
from engine.keeper.wiring import HostKeeper
from engine.network_wiring import add_builtin_drivers
from engine.networks.adapters.dns_server import DnsServers
from engine.networks.adapters.host_ports import BoundPorts
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.links import KernelLinks
from engine.networks.adapters.nftables import Nftables
from engine.networks.bridge import build_bridge_spec
from engine.networks.env import NetworksEnv
from engine.networks.restore import restore, shut_down
from engine.networks.sandbox import HOST_NETNS, SandboxRequest
from engine.networks.store import NetworkStore
from engine.overlay.adapters.esp import KernelEsp
from engine.overlay.adapters.health_ports import HealthServers
from engine.overlay.adapters.overlays import KernelOverlayNamespaces
from engine.overlay.adapters.sandbox_nft import SandboxNft
from engine.overlay.adapters.tracked_flows import KernelFlows
from engine.overlay.driver import OverlayDriver
from engine.overlay.env import OverlayEnv
from engine.overlay.state import OverlayState
from engine.settings import LiveSettings, Settings
from engine.wireguard.service import WireGuard
from skep.api.types.networks import EndpointSettings, PortBinding
from skep.process.clock import SystemClock
from tests.fakes.records import FakeRecords
from tests.support import xdist_worker


@dataclass
class NetworkHarness:
    """The networking environment, with records that survive `restart`."""

    root: Path
    settings: Settings
    records: FakeRecords
    overlay: OverlayEnv

    @property
    def env(self) -> NetworksEnv:
        """The environment of the network and sandbox operations."""
        return self.overlay.networks

    def namespace(self, container_id: str) -> str:
        """Return the path of a container's namespace."""
        return self.env.links.namespace_path(container_id)

    def leftovers(self) -> dict[str, object]:
        """Return the bridge ports, namespaces and published ports of containers."""
        ports = run("ip", "-o", "link", "show", "master", self.settings.bridge).stdout
        netns = self.root / "netns"
        return {
            "ports": [line.split()[1] for line in ports.splitlines()],
            "namespaces": sorted(path.name for path in netns.iterdir()) if netns.is_dir() else [],
            "published": self.published(),
        }

    def published(self) -> list[object]:
        """Return the elements of the mapping maps."""
        listing = run("nft", "-j", "list", "table", "inet", self.settings.firewall_table)
        assert listing.returncode == 0, listing.stderr
        items = json.loads(listing.stdout)["nftables"]
        maps = [item["map"] for item in items if "map" in item]
        return [element for nft_map in maps for element in nft_map.get("elem", [])]

    async def restart(self, running: list[str]) -> None:
        """Simulate a daemon crash and restart while these containers run."""
        self._drop_sockets()
        self._close_firewall()
        self.overlay = new_env(self.settings, self.records, self.root)
        await restore(self.env, running)

    async def start_keeper(self) -> HostKeeper:
        """Start to undo other programs' changes, as a daemon does. The caller closes the keeper."""
        assert isinstance(self.env.firewall, Nftables)
        ruleset, clock = self.env.firewall._ruleset, SystemClock()
        wireguard = WireGuard(self.env.settings, ruleset, self.env.firewall, clock)
        keeper = HostKeeper(self.overlay, ruleset, wireguard, clock)
        await keeper.watch()
        if self.overlay.state.encryption.networks:
            self.overlay.state.encryption.on_use()
        keeper.run()
        return keeper

    def _drop_sockets(self) -> None:
        assert isinstance(self.env.reservations, BoundPorts)
        self.env.reservations.close()
        assert isinstance(self.env.name_servers, DnsServers)
        self.env.name_servers.close_all()

    def _close_firewall(self) -> None:
        assert isinstance(self.env.firewall, Nftables)
        self.env.firewall.close()

    async def destroy(self) -> None:
        """Remove all kernel objects, because the next harness reuses the link names."""
        self._drop_sockets()
        for key in await self.env.links.list_namespaces():
            sandbox = self.env.store.sandbox(key)
            links = (
                [endpoint.link for endpoint in sandbox.endpoints if endpoint.link]
                if sandbox is not None
                else []
            )
            await self.env.links.close_namespace(key, links)
        for sandbox in self.env.store.all_sandboxes():
            self.env.store.unregister(sandbox.container_id)
        await shut_down(self.env)
        await self.env.firewall.allow_routing()
        for network in self.env.store.all():
            if network.bridge:
                await self.env.links.remove_bridge(build_bridge_spec(network))
        self._close_firewall()
        shutil.rmtree(self.root)


async def create_harness(**changes: object) -> NetworkHarness:
    """Return a harness whose bridge and firewall table are set up."""
    name = secrets.token_hex(3)
    root = Path(tempfile.mkdtemp(prefix=f"d-net-{name}-"))
    settings = Settings(
        bridge=f"d-{name}",
        firewall_table=f"d-net-{name}",
        exec_root=root,
        address_pools=(xdist_worker.POOL,),
        **changes,  # type: ignore[arg-type]  # the caller names fields of Settings
    )
    records = FakeRecords()
    env = new_env(settings, records, root)
    await restore(env.networks, [])
    return NetworkHarness(root, settings, records, env)


def new_env(settings: Settings, records: FakeRecords, root: Path) -> OverlayEnv:
    """Return an environment on the real kernel."""
    ruleset = HostRuleset()
    networks = NetworksEnv(
        LiveSettings(settings),
        NetworkStore(records),
        KernelLinks(root / "netns"),
        Nftables(settings.firewall_table, ruleset=ruleset),
        BoundPorts(),
        EventBus(SystemClock()),
        DnsServers(structlog.get_logger()),
        KernelFlows(),
    )
    env = OverlayEnv(
        networks,
        networks.settings,
        networks.store,
        networks.links,
        networks.firewall,
        networks.reservations,
        networks.name_servers,
        KernelOverlayNamespaces(root / "overlay"),
        SandboxNft({HOST_NETNS: ruleset}),
        networks.flows,
        KernelEsp(f"{settings.firewall_table}-esp", ruleset),
        OverlayState(),
        HealthServers(),
    )
    add_builtin_drivers(networks)
    networks.drivers.add("overlay", OverlayDriver(env))
    return env


def request(
    container_id: str, ports: dict[str, list[PortBinding] | None] | None = None, **endpoints: str
) -> SandboxRequest:
    """Return a request on the default bridge, or on the networks named by keyword."""
    return SandboxRequest(
        container_id=container_id,
        container_name=container_id,
        hostname=container_id,
        endpoints={name: EndpointSettings() for name in endpoints or ("bridge",)},
        port_bindings=ports or {},
    )


def run(*command: str, stdin: str = "", timeout_s: float = 10) -> subprocess.CompletedProcess[str]:
    """Run a command and capture its output."""
    return subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=timeout_s, check=False
    )
