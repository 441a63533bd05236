"""Stop Skep and its containers before the package is removed: `python -m agent.cli.take_down`.

Otherwise, live restore would leave the containers running unmanaged, and bridges and firewall rules
would remain until the next boot. Data and configuration are kept.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any

from agent.cli import take_over
from agent.startup.config import read_file
from agent.startup.systemd import STOP_MARKER
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.links import KernelLinks
from engine.networks.adapters.nftables import Nftables
from engine.networks.core.firewall import NetworkRules
from engine.networks.core.link_names import mac_from_bytes
from engine.networks.ports.network import BridgeSpec
from engine.settings import Settings
from engine.wireguard.device import remove_device
from engine.wireguard.link import WireGuardLink
from skep.api.errors import SkepError
from skep.client.connection.api_client import connect_socket

_SOCKET = Path("/run/skep.sock")
_CONFIG_FILE = Path("/etc/skep/daemon.json")
_BRIDGE_NAME_OPTION = "com.docker.network.bridge.name"
_UNITS = ("skep.socket", "skep.service", "skep-backup.timer")


def main() -> int:
    """Stop the service and containers, if running, then remove the bridges and firewall rules."""
    try:
        settings = read_file(_CONFIG_FILE)
        exec_root = Path(settings.get("exec-root", "/run/skep"))
        bridges = _list_bridges() if _SOCKET.exists() else []
        if exec_root.is_dir():
            (exec_root / STOP_MARKER).touch()
        if Path("/run/systemd/system").is_dir():
            subprocess.run(["systemctl", "disable", "--now", *_UNITS], check=True)
        if take_over.main():
            return 1
        asyncio.run(
            _clean_up_networking(bridges, exec_root, settings.get("firewall-table", "skep"))
        )
        (exec_root / STOP_MARKER).unlink(missing_ok=True)
    except (SkepError, OSError, subprocess.CalledProcessError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0


def _list_bridges() -> list[BridgeSpec]:
    networks = connect_socket(_SOCKET).get("/networks", list[dict[str, Any]])
    return [_to_bridge_spec(network) for network in networks if network["Driver"] == "bridge"]


def _to_bridge_spec(network: dict[str, Any]) -> BridgeSpec:
    name = (network["Options"] or {}).get(_BRIDGE_NAME_OPTION) or f"br-{network['Id'][:12]}"
    mac = mac_from_bytes(bytes.fromhex(network["Id"][:8]))
    return BridgeSpec(name=name, mac=mac, addresses=(), mtu=0)


async def _clean_up_networking(bridges: list[BridgeSpec], exec_root: Path, table: str) -> None:
    """Remove Skep's bridges, WireGuard, its nftables table, and its rules in other tables."""
    ruleset = HostRuleset()
    links, firewall = KernelLinks(exec_root / "netns"), Nftables(table, ruleset=ruleset)
    try:
        for bridge in bridges:
            await firewall.remove_network(NetworkRules(bridge=bridge.name, subnets=()))
            await links.remove_bridge(bridge)
        await remove_device(WireGuardLink(Settings(exec_root=exec_root)), firewall, ruleset, table)
        await firewall.allow_routing()
        await firewall.remove_table()
    finally:
        firewall.close()
        links.close()


if __name__ == "__main__":
    sys.exit(main())
