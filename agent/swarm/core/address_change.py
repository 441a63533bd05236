"""Choose a replacement when the machine loses one of the node's addresses.

An address that was auto-detected, or given as an interface name, tracks that interface's current
address. An explicit IP address is never replaced, because it may have moved to a NAT router.
"""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address

from msgspec import Struct
from msgspec.structs import replace

from agent.host.core.addresses import (
    BadAddress,
    HostInterfaces,
    NodeAddresses,
    detect_system_address,
    is_usable,
    join_host_port,
    split_host_port,
)
from agent.swarm.core.node_state import AddressSources, KnownManager, SavedNodeState
from skep.api.types.monitoring.node_health import NodeProblem

_DOCS_HINT = '"When an address changes" in docs/reference/addresses.md'
_MAX_FORMER_ADDRESSES = 3


class MachineNetwork(Struct, frozen=True, kw_only=True):
    """The machine's network state, used to choose a replacement for a lost address.

    addresses, link_names:  the addresses and names of all interfaces, whether up or down.
    source:                 the source address of the route to another manager, or "".
    """

    host: HostInterfaces
    addresses: Collection[str]
    link_names: Collection[str]
    source: str = ""


def find_sources(
    host: HostInterfaces, chosen: NodeAddresses, listen: str, advertise: str, data_path: str
) -> AddressSources:
    """Return the interface that each chosen address tracks, given the user's flags."""
    names = {interface.name for interface in host.interfaces}
    listen_name, advertise_name, data_path_name = (
        name if name in names else ""
        for name in (
            _get_host(listen.removeprefix("tcp://")),
            _get_host(advertise or host.default_advertise),
            data_path,
        )
    )
    is_automatic = not advertise and not host.default_advertise
    if is_automatic:
        advertise_name = _find_interface(host, _get_host(chosen.advertise))
    return AddressSources(
        listen=listen_name,
        advertise=advertise_name,
        data_path=data_path_name,
        is_automatic=is_automatic,
        local_data_path=chosen.data_path if _find_interface(host, chosen.data_path) else "",
    )


def list_lost_addresses(state: SavedNodeState, addresses: Collection[str]) -> list[str]:
    """Return the node's addresses that the machine no longer has."""
    sources, advertise = state.sources, _get_host(state.advertise)
    local_addresses = state.local, sources.local_data_path
    node_addresses = [
        advertise if sources.advertise or advertise == state.local else "",
        state.data_path if sources.data_path or state.data_path in local_addresses else "",
        _get_host(state.listen),
    ]
    return [
        address
        for address in dict.fromkeys(node_addresses)
        if address and address not in addresses and is_usable(ip_address(address))
    ]


def replace_lost_addresses(state: SavedNodeState, machine: MachineNetwork) -> SavedNodeState:
    """Return the state with each lost address replaced, if its replacement is unambiguous."""
    lost, sources = list_lost_addresses(state, machine.addresses), state.sources

    def replace_if_lost(address: str, interface: str) -> str:
        replacement = _find_replacement(machine, interface, address) if address in lost else ""
        return replacement or address

    old_host = _get_host(state.advertise)
    host = replace_if_lost(old_host, sources.advertise)
    if (
        host in lost
        and sources.is_automatic
        and (fallback := _choose_fallback_address(state, machine))
    ):
        host = fallback
        sources = replace(sources, advertise=_find_interface(machine.host, host))
    advertise = _with_host(state.advertise, host)
    old_listen = _get_host(state.listen)
    listen = replace_if_lost(old_listen, sources.listen)
    return replace(
        state,
        listen=_with_host(state.listen, listen),
        advertise=advertise,
        data_path=replace_if_lost(state.data_path, sources.data_path),
        local={old_host: host, old_listen: listen}.get(state.local, state.local),
        managers=tuple(
            KnownManager(manager.node_id, advertise)
            if manager.address == state.advertise
            else manager
            for manager in state.managers
        ),
        sources=sources,
    )


def record_move(old: SavedNodeState, new: SavedNodeState) -> SavedNodeState:
    """Return the state after a change of address, which a clone undergoes too."""
    if new.advertise == old.advertise:
        return new
    former = [a for a in (*old.former_addresses, old.advertise) if a != new.advertise]
    return replace(new, boot_id="", former_addresses=tuple(former[-_MAX_FORMER_ADDRESSES:]))


def record_admission(
    state: SavedNodeState, managers: tuple[KnownManager, ...], boot_id: str
) -> SavedNodeState:
    """Return the state in a session. Only a sole manager must still watch its former addresses."""
    state = replace(state, managers=managers, boot_id=boot_id)
    return replace(state, former_addresses=()) if list_other_managers(state) else state


def list_former_addresses(state: SavedNodeState, addresses: Collection[str]) -> list[str]:
    """Return the addresses at which another machine may run this node's manager.

    The advertised address is among them if it is fixed, and this machine has lost its own.
    """
    has_lost_own = bool(state.local) and state.local not in addresses
    candidates = [*state.former_addresses, *[state.advertise] * has_lost_own]
    return [address for address in candidates if _get_host(address) not in addresses]


def list_other_managers(state: SavedNodeState) -> list[str]:
    """Return the addresses of the known managers, except this node's."""
    return [manager.address for manager in state.managers if manager.address != state.advertise]


def describe_lost_address(state: SavedNodeState, address: str, node_file: str) -> NodeProblem:
    """Return the problem to report when a lost address has no replacement."""
    sources = state.sources
    interface = {
        _get_host(state.listen): sources.listen,
        state.data_path: sources.data_path,
        _get_host(state.advertise): sources.advertise,
    }[address]
    reason = (
        f"{interface} has no single address to take its place"
        if interface
        else "Skep replaces an address only if it knows that it chose that address itself"
    )
    return NodeProblem(
        reason="address-lost",
        message=f"the machine no longer has the node's address {address}, and {reason}: give it "
        f"the address back, or stop the daemon, replace the address in {node_file}, and start it "
        f"({_DOCS_HINT})",
    )


def describe_pending_restart(address: str) -> NodeProblem:
    """Return the problem to report when a manager postpones replacing a lost address.

    Replacing the address requires a restart, which would lock the manager if autolock is enabled.
    """
    return NodeProblem(
        reason="address-lost",
        message=f"the machine no longer has the node's address {address}, and the change would "
        "lock this manager: restart the daemon, and run `docker swarm unlock`",
    )


def _find_replacement(machine: MachineNetwork, name: str, lost: str) -> str:
    """Return the interface's address in the family of `lost`; "" if there is no clear choice."""
    candidates = [
        str(address)
        for interface in machine.host.interfaces
        if interface.name == name
        for address in interface.addresses
        if is_usable(address) and address.version == ip_address(lost).version
    ]
    if machine.source in candidates:
        return machine.source
    return candidates[0] if len(candidates) == 1 else ""


def _choose_fallback_address(state: SavedNodeState, machine: MachineNetwork) -> str:
    """Return an address on another interface to advertise instead, or "" if there is none.

    The original interface may just be slow to come up, or may briefly lose its DHCP lease. So
    switch only if the new interface has a route to another manager, or if this node is the only
    manager and the original interface no longer exists.
    """
    address = machine.source
    if not list_other_managers(state) and state.sources.advertise not in machine.link_names:
        try:
            address = str(detect_system_address(machine.host))
        except BadAddress:
            return ""
    is_same_family = (":" in address) == (":" in _get_host(state.advertise))
    return address if address and is_same_family and is_usable(ip_address(address)) else ""


def _find_interface(host: HostInterfaces, address: str) -> str:
    names = (link.name for link in host.interfaces if address in map(str, link.addresses))
    return next(names, "")


def _get_host(address: str) -> str:
    return split_host_port(address, 0)[0]


def _with_host(address: str, host: str) -> str:
    return join_host_port(host, split_host_port(address, 0)[1])
