"""Choose the address at which the other nodes reach a machine."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address
from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.types.networking.wireguard import is_wireguard_address
from skep.client.machines.core.facts import Address, Facts
from skep.client.machines.setup.core.hosts import MANAGER_PORT, Host

_CONTAINER_INTERFACES: Final = ("docker", "br-", "skep", "veth", "virbr", "cni", "lxc", "podman")


def list_candidates(host: Host, seen_ips: Iterable[str] = ()) -> list[str]:
    """Return the addresses that may lead to a machine, the most likely first.

    seen_ips:  the source addresses at which the managers see the machine.
    Errors:  InvalidArgument if the user's choice is invalid, or if the machine has no address.
    """
    if host.swarm.NodeAddr:
        return [host.swarm.NodeAddr]
    if host.advertise:
        return [_resolve_override(host)]
    own_ips = [address.ip for address in _list_usable(host.facts)]
    # A private address that ssh dialled, and that the machine lacks, is a forwarded port.
    dialled = [ip for ip in host.login.dialled_ips if ip in own_ips or ip_address(ip).is_global]
    arrival = [ip for ip in own_ips if ip == host.login.server_ip]
    if candidates := list(dict.fromkeys((*seen_ips, *dialled, *arrival, *own_ips))):
        return candidates
    raise InvalidArgument(f"{host.name} has no IPv4 address: name one with --advertise-addr")


def choose_first_address(host: Host, *, has_wireguard: bool) -> str:
    """Return the address of a cluster's first node, which no peer can test yet."""
    candidates = list_candidates(host)
    # Without encryption, the traffic should stay on a private network.
    private = [ip for ip in candidates if not ip_address(ip).is_global]
    return (candidates if has_wireguard else private or candidates)[0]


def is_own_address(facts: Facts, ip: str) -> bool:
    """Return whether an interface has an address. The facts list no IPv6 addresses."""
    return ":" in ip or any(address.ip == ip for address in facts.addresses)


def explain_address(host: Host, ip: str) -> str:
    """Return an address with its origin, for the plan."""
    if not is_own_address(host.facts, ip):
        return f"{ip} (a cloud's or a router's address, which no interface has)"
    interface = _find_interface(host.facts, ip)
    return f"{ip} ({interface})" if interface else ip


def build_address_flags(host: Host, ip: str) -> tuple[str, str]:
    """Return the advertise and listen addresses of an init or a join; "" leaves the choice."""
    listen = f"0.0.0.0:{MANAGER_PORT.number}"
    if ip and not is_own_address(host.facts, ip):
        # The daemon needs one address of its own, and cannot choose among several.
        usable = _list_usable(host.facts)
        if usable and len(host.facts.addresses) > 1:
            own_ip = next((a.ip for a in usable if a.ip == host.login.server_ip), usable[0].ip)
            listen = f"{own_ip}:{MANAGER_PORT.number}"
        return ip, listen
    # With an interface's name, the node follows a change of its address.
    return host.advertise or _find_interface(host.facts, ip) or ip, listen


def _find_interface(facts: Facts, ip: str) -> str:
    """Return the interface that has this address and no other; "" if there is none."""
    name = next((address.interface for address in facts.addresses if address.ip == ip), "")
    return name if sum(address.interface == name for address in facts.addresses) == 1 else ""


def _list_usable(facts: Facts) -> list[Address]:
    addresses = [
        address
        for address in facts.addresses
        if address.has_default_route or not address.interface.startswith(_CONTAINER_INTERFACES)
        if _is_usable(address.ip)
    ]
    return sorted(addresses, key=lambda address: not address.has_default_route)


def _is_usable(text: str) -> bool:
    ip = ip_address(text)
    is_local = ip.is_loopback or ip.is_link_local or ip.is_unspecified or ip.is_multicast
    return not (is_local or is_wireguard_address(text))


def _resolve_override(host: Host) -> str:
    match [address.ip for address in host.facts.addresses if address.interface == host.advertise]:
        case [ip]:
            return ip
        case [_, *_] as ips:
            reason = f"the interface has several addresses; name one of {', '.join(ips)}"
        case _:
            try:
                if _is_usable(host.advertise):
                    return str(ip_address(host.advertise))
                reason = "other machines cannot reach that address"
            except ValueError:
                names = ", ".join(f"{a.ip} ({a.interface})" for a in _list_usable(host.facts))
                reason = f"write an IP address without a port, or an interface; it has {names}"
    raise InvalidArgument(f"{host.name}: --advertise-addr {host.advertise[:100]}: {reason}")
