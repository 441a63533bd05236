"""Manage the kernel state of overlay networks.

Each network has a network namespace with a bridge, and one VXLAN device (tunnel) per subnet.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from itertools import product
from pathlib import Path
from typing import TypeVar

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters import namespaces, netlink, netlink_overlay
from engine.networks.adapters.host_links import delete_link, require_link_kind, translate_errors
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.networks.adapters.netns import (
    enter_network,
    is_pinned,
    unpin_namespace,
    unshare_network,
)
from engine.networks.adapters.sysctl import read_sysctl, write_sysctl
from engine.networks.core.link_names import OVERLAY_BRIDGE, mac_from_bytes
from engine.networks.core.tunnels import VxlanTunnel
from engine.overlay.core.overlay import KernelTables, TablesChange, VniInUse, VxlanPortInUse
from engine.overlay.ports.overlay import OverlayNamespaceSpec
from skep.api.types.networking.wireguard import is_wireguard_address

T = TypeVar("T")

_MAX_THREADS = 4
# The number of netlink messages per send. They and their ACKs must fit in the socket buffers.
_BATCH_SIZE = 128
_ADDR_GEN_MODE_NONE = "1"
_BRIDGE_NETFILTER_HOOKS = "iptables", "ip6tables", "arptables"
# All namespaces share the kernel's neighbour tables, which by default hold 1,024 learned entries.
# A node learns an entry for each peer node and task. Raising the limits allocates no memory.
_NEIGHBOUR_LIMITS = {"gc_thresh2": 49152, "gc_thresh3": 65536}


class KernelOverlayNamespaces:
    """Implements `OverlayNamespaces`. Each namespace is bind-mounted at `directory`/KEY."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._host = NetlinkSocket()
        self._thread_limit = asyncio.Semaphore(_MAX_THREADS)

    def path(self, key: str) -> str:
        """Return the namespace's mount path, whether it exists or not."""
        return str(self._directory / key)

    async def open(self, spec: OverlayNamespaceSpec) -> None:
        """Create the namespace with its bridge and tunnels, or update it to match the spec."""
        await self._run(lambda: self._open(spec))

    async def close(self, key: str) -> None:
        """Remove a namespace and its tunnels, if it exists. Errors: Internal."""
        await self._run(lambda: self._close(key))

    async def keys(self) -> set[str]:
        """Return the keys of all namespaces on disk."""
        return await self._run(lambda: {*namespaces.list_pinned(self._directory)})

    async def exists(self, key: str) -> bool:
        """Return whether the namespace is mounted; a reboot leaves only an empty mount point."""
        return await self._run(lambda: is_pinned(self._directory / key))

    async def list_vnis(self, key: str) -> set[int]:
        """Return the VXLAN ids of the namespace's tunnels. Errors: Internal."""
        return await self._run(lambda: _read_vnis(self._directory / key))

    async def list_bridge_ports(self, key: str) -> set[str]:
        """Return the names of the bridge ports that connect containers. Errors: Internal."""
        return await self._run(lambda: _read_ports(self._directory / key))

    async def read_tables(self, key: str) -> KernelTables:
        """Return the neighbour and forwarding tables. Errors: Internal."""
        return await self._run(lambda: _read_tables(self._directory / key))

    async def update_tables(self, key: str, change: TablesChange) -> None:
        """Apply a change to the tables. Errors: Internal."""
        if change:
            await self._run(lambda: _apply_change(self._directory / key, change))

    async def move_tunnels(self, spec: OverlayNamespaceSpec, change: TablesChange) -> None:
        """Change the tunnels' source address and their tables at once. Errors: Internal."""
        await self._run(lambda: self._move_tunnels(spec, change))

    def close_socket(self) -> None:
        """Close the netlink socket."""
        self._host.close()

    async def _run(self, work: Callable[[], T]) -> T:
        async with self._thread_limit:
            return await run_in_new_thread(work)

    def _open(self, spec: OverlayNamespaceSpec) -> None:
        path = self._directory / spec.key
        is_new = not is_pinned(path)
        _raise_neighbour_limits()
        try:
            with translate_errors(f"create the namespace of the overlay network {spec.key}"):
                spec = replace(spec, local=self._choose_source_address(spec.local))
                if is_new:
                    path.unlink(missing_ok=True)
                    unshare_network(path)
                else:
                    enter_network(path)
                with closing(NetlinkSocket()) as connection:
                    self._set_up_links(path, connection, spec)
        except BaseException:
            if is_new:
                self._close(spec.key)
            raise

    def _move_tunnels(self, spec: OverlayNamespaceSpec, change: TablesChange) -> None:
        action = f"change the address of the overlay network {spec.key}"
        with translate_errors(action):
            local = self._choose_source_address(spec.local)
        with namespaces.enter_namespace(self._directory / spec.key, action) as connection:
            tunnels = netlink_overlay.list_tunnels(connection)
            sources = [netlink_overlay.set_vxlan_source(tunnel.name, local) for tunnel in tunnels]
            try:
                # The source comes first: a forwarding entry caches it until the entry changes.
                _send_change(connection, change, sources)
            except NetlinkError as error:
                if error.errno != errno.EOPNOTSUPP:  # the address family has changed
                    raise

    def _choose_source_address(self, address: str) -> str:
        """Return `address`, or the wildcard address if it is not local (for example, with NAT).

        A WireGuard address stays while its interface is missing, so that the tunnel cannot send.
        """
        if is_wireguard_address(address):
            return address
        parsed = ip_address(address)
        host_addresses = (ip_interface(cidr).ip for _, cidr in netlink.list_addresses(self._host))
        return address if parsed.is_loopback or parsed in host_addresses else str(type(parsed)(0))

    def _set_up_links(
        self, path: Path, connection: NetlinkSocket, spec: OverlayNamespaceSpec
    ) -> None:
        # The bridge and the tunnels need no addresses: they only forward frames and proxy ARP.
        write_sysctl("net/ipv6/conf/default/addr_gen_mode", _ADDR_GEN_MODE_NONE)
        write_sysctl("net/ipv6/conf/default/accept_ra", "0")
        # Let bridged frames bypass iptables, since the namespace has no rules. Kernels before 5.3
        # lack this setting in namespaces, and kernels without br_netfilter lack it everywhere.
        for family in _BRIDGE_NETFILTER_HOOKS:
            write_sysctl(f"net/bridge/bridge-nf-call-{family}", "0")
        bridge_index = _ensure_bridge(connection, spec)
        desired_vnis = {tunnel.vni for tunnel in spec.tunnels}
        current_vnis = set()
        local = "" if ip_address(spec.local).is_unspecified else spec.local
        for existing in netlink_overlay.list_tunnels(connection):
            is_current = (existing.local, existing.port) == (local, spec.port)
            if existing.vni in desired_vnis and is_current:
                current_vnis.add(existing.vni)
            else:
                delete_link(connection, existing.name)
        for tunnel in spec.tunnels:
            if tunnel.vni not in current_vnis:
                self._create_tunnel(path, connection, spec, tunnel, bridge_index)

    def _create_tunnel(
        self,
        path: Path,
        connection: NetlinkSocket,
        spec: OverlayNamespaceSpec,
        tunnel: VxlanTunnel,
        bridge_index: int,
    ) -> None:
        name = f"vx{tunnel.vni}"
        action = f"create the tunnel {tunnel.vni} on UDP port {spec.port}"
        with path.open("rb") as namespace, translate_errors(action):
            message = netlink_overlay.add_vxlan(
                name, tunnel.vni, spec.local, spec.port, spec.mtu, namespace.fileno()
            )
            with require_link_kind("vxlan"):
                self._send_create_tunnel(message, path, spec, tunnel)
        try:
            connection.send(*netlink_overlay.add_bridge_port(name, bridge_index))
        except NetlinkError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            raise VxlanPortInUse(spec.port) from error

    def _send_create_tunnel(
        self, message: NetlinkMessage, path: Path, spec: OverlayNamespaceSpec, tunnel: VxlanTunnel
    ) -> None:
        """Create a tunnel; if a removed network left its tunnel behind, replace it.

        VXLAN ids are unique within the cluster, so a tunnel with the same id in any other overlay
        namespace is stale.
        Errors:  VniInUse.
        """
        try:
            self._host.send(message)
        except NetlinkError as error:
            if error.errno != errno.EEXIST:
                raise
            for key in namespaces.list_pinned(self._directory):
                if key != spec.key:
                    _delete_tunnel(self._directory / key, tunnel.vni, spec.port)
            enter_network(path)
            try:
                self._host.send(message)
            except NetlinkError as retry_error:
                if retry_error.errno != errno.EEXIST:
                    raise
                raise VniInUse(tunnel.vni, spec.port) from retry_error

    def _close(self, key: str) -> None:
        path = self._directory / key
        with translate_errors(f"remove the namespace of the overlay network {key}"):
            try:
                enter_network(path)
            except OSError as error:
                # EINVAL: the file exists, but no namespace is mounted on it.
                if error.errno not in {*netlink_overlay.NOT_FOUND_ERRNOS, errno.EINVAL}:
                    raise
            else:
                with closing(NetlinkSocket()) as connection:
                    # The kernel destroys namespaces asynchronously, so delete the tunnels now to
                    # free their VXLAN ids.
                    for tunnel in netlink_overlay.list_tunnels(connection):
                        delete_link(connection, tunnel.name)
            unpin_namespace(path)


def _raise_neighbour_limits() -> None:
    """Raise the neighbour table limits. Best effort: this fails inside a container."""
    for family, (limit, minimum) in product(("ipv4", "ipv6"), _NEIGHBOUR_LIMITS.items()):
        name = f"net/{family}/neigh/default/{limit}"
        with suppress(OSError):
            if int(read_sysctl(name) or minimum) < minimum:
                write_sysctl(name, str(minimum))


def _delete_tunnel(path: Path, vni: int, port: int) -> None:
    with namespaces.enter_namespace(path, "delete a stale tunnel") as connection:
        for tunnel in netlink_overlay.list_tunnels(connection):
            if (tunnel.vni, tunnel.port) == (vni, port):
                delete_link(connection, tunnel.name)


def _ensure_bridge(connection: NetlinkSocket, spec: OverlayNamespaceSpec) -> int:
    mac = mac_from_bytes(spec.tunnels[0].vni.to_bytes(4))
    try:
        connection.send(netlink.add_bridge(OVERLAY_BRIDGE, mac, spec.mtu))
    except NetlinkError as error:
        if error.errno != errno.EEXIST:
            raise
    index = connection.index_of(OVERLAY_BRIDGE)
    connection.send(netlink.set_up(netlink.LOOPBACK_INDEX), netlink.set_up(index))
    # A kernel without multicast snooping floods all multicast traffic anyway.
    connection.send(netlink_overlay.disable_snooping(OVERLAY_BRIDGE), ignore={errno.EOPNOTSUPP})
    return index


def _read_vnis(path: Path) -> set[int]:
    with namespaces.enter_namespace(path, "read the tunnels of an overlay network") as connection:
        return {tunnel.vni for tunnel in netlink_overlay.list_tunnels(connection)}


def _read_ports(path: Path) -> set[str]:
    with namespaces.enter_namespace(path, "read the links of an overlay network") as connection:
        tunnels = {tunnel.index for tunnel in netlink_overlay.list_tunnels(connection)}
        return {
            link.name
            for link in netlink.list_links(connection)
            if link.master and link.index not in tunnels
        }


def _read_tables(path: Path) -> KernelTables:
    with namespaces.enter_namespace(path, "read the tables of an overlay network") as connection:
        vnis = {tunnel.index: tunnel.vni for tunnel in netlink_overlay.list_tunnels(connection)}
        return KernelTables(
            neighbours=netlink_overlay.rekey_by_vni(
                netlink_overlay.read_neighbours(connection), vnis
            ),
            forwarding=netlink_overlay.rekey_by_vni(netlink_overlay.read_fdb(connection), vnis),
        )


def _apply_change(path: Path, change: TablesChange) -> None:
    with namespaces.enter_namespace(path, "change the tables of an overlay network") as connection:
        _send_change(connection, change)


def _send_change(
    connection: NetlinkSocket, change: TablesChange, before_additions: Sequence[NetlinkMessage] = ()
) -> None:
    indexes = {tunnel.vni: tunnel.index for tunnel in netlink_overlay.list_tunnels(connection)}
    deletions = [
        netlink_overlay.delete_neighbour(indexes[vni], address)
        for vni, address in change.removed_neighbours
        if vni in indexes
    ]
    for vni, mac in change.removed_forwarding:
        if vni in indexes:
            deletions += netlink_overlay.delete_remote_fdb_entries(indexes[vni], mac)
    _send(connection, deletions, ignore=netlink_overlay.NOT_FOUND_ERRNOS)
    additions = [
        message
        for (vni, mac), node in change.forwarding.items()
        if vni in indexes  # another network may have taken over the tunnel
        for message in netlink_overlay.add_remote_fdb_entries(indexes[vni], mac, node)
    ]
    additions += [
        netlink_overlay.set_neighbour(indexes[vni], address, mac)
        for (vni, address), mac in change.neighbours.items()
        if vni in indexes
    ]
    _send(connection, before_additions)
    _send(connection, additions)


def _send(
    connection: NetlinkSocket,
    messages: Sequence[NetlinkMessage],
    ignore: frozenset[int] = frozenset(),
) -> None:
    for start in range(0, len(messages), _BATCH_SIZE):
        connection.send(*messages[start : start + _BATCH_SIZE], ignore=ignore)
