"""Choose and reserve host ports for a container's published ports."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack

from msgspec.structs import replace

from api.errors import SkepError
from api.types.networks import EndpointSettings, PortBinding
from engine.core.networks.bindings import (
    HostAddressMissing,
    NoFreePort,
    PortAllocated,
    PortInUse,
    PortRequest,
    candidate_ports,
    host_addresses,
)
from engine.core.networks.firewall import WILDCARDS, Publication, is_forwarded, target_address
from engine.networks.default_gateway import Publishing
from engine.networks.env import NetworksEnv


class PublishingFailed(SkepError):
    """A port could not be published; the message names the endpoint and the reason."""

    def __init__(self, container_name: str, endpoint_id: str, reason: str) -> None:
        super().__init__(
            "driver failed programming external connectivity on endpoint "
            f"{container_name} ({endpoint_id}): {reason}"
        )


def reserve_ports(
    env: NetworksEnv, wanted: list[PortRequest], place: Publishing, default_ip: str
) -> list[Publication]:
    """Reserve a host port for each request, and return the firewall's rules; all or none.

    A wish for both families gets the same port in both; in a routed family the container's own
    port is opened instead.
    Errors:  PortAllocated, PortInUse, HostAddressMissing, FamilyMissing, NoFreePort.
    """
    with ExitStack() as undo:
        held = [each for wish in wanted for each in _opened(wish, place)]
        endpoint = _translated(place)
        for wish in wanted:
            addresses = _host_addresses(wish, endpoint, default_ip, place.routed)
            fresh = _reserve(env, wish, endpoint, addresses, held)
            undo.callback(release_ports, env, fresh)
            held += fresh
        undo.pop_all()
        return held


def _opened(wish: PortRequest, place: Publishing) -> list[Publication]:
    addresses = {4: place.settings.IPAddress, 6: place.settings.GlobalIPv6Address}
    return [
        Publication(wish.protocol, "", 0, addresses[family], wish.port)
        for family in place.routed
        if addresses[family]
    ]


def _translated(place: Publishing) -> EndpointSettings:
    """Return the endpoint without the addresses of routed families."""
    settings = place.settings
    return replace(
        settings,
        IPAddress="" if 4 in place.routed else settings.IPAddress,
        GlobalIPv6Address="" if 6 in place.routed else settings.GlobalIPv6Address,
    )


def may_publish(env: NetworksEnv, refs: Iterable[str]) -> bool:
    """Tell whether a container on these networks can publish ports.

    One that is not known yet may be of any kind.
    """
    networks = [env.store.find(ref) for ref in refs]
    return any(
        each is None
        or (not each.internal and (bool(each.bridge) or env.drivers.of(each).needs_gwbridge))
        for each in networks
    )


def forward_ports(env: NetworksEnv, publications: Iterable[Publication]) -> None:
    """Forward ports by a process where the firewall does not translate them. Errors: PortInUse."""
    for each in publications:
        if needs_userland_proxy(env, each):
            env.reservations.forward(each)


def needs_userland_proxy(env: NetworksEnv, publication: Publication) -> bool:
    """Tell whether a process forwards some clients of a port; the settings may forbid that."""
    settings = env.settings.current
    return settings.userland_proxy and is_forwarded(publication, settings.firewall_families)


def release_ports(env: NetworksEnv, publications: list[Publication]) -> None:
    """Release host ports, if they are reserved."""
    for each in publications:
        env.reservations.release(each.protocol, each.host_ip, each.host_port)


def port_map(
    exposed: Mapping[str, object] | frozenset[str], publications: list[Publication]
) -> dict[str, list[PortBinding] | None]:
    """Return the ports in the form for inspect; null for ports that are only exposed."""
    shown: dict[str, list[PortBinding] | None] = dict.fromkeys(sorted(exposed))
    for each in publications:
        key = f"{each.container_port}/{each.protocol}"
        shown[key] = [*(shown.get(key) or []), PortBinding(each.host_ip, str(each.host_port or ""))]
    return shown


def _host_addresses(
    wish: PortRequest, endpoint: EndpointSettings, default_ip: str, routed: Collection[int]
) -> list[str]:
    own = {4: endpoint.IPAddress, 6: endpoint.GlobalIPv6Address}
    families = [family for family, address in own.items() if address]
    return host_addresses(wish, default_ip, families, routed) if families else []


def _reserve(
    env: NetworksEnv,
    wish: PortRequest,
    endpoint: EndpointSettings,
    addresses: list[str],
    held: list[Publication],
) -> list[Publication]:
    if not addresses:
        return []
    ephemeral = env.reservations.ephemeral_range()
    has_choice = wish.first == 0 or wish.last > wish.first
    for port in candidate_ports(wish, ephemeral, env.store.next_ephemeral(ephemeral)):
        try:
            return _hold(env, wish, port, addresses, endpoint, held)
        except (PortAllocated, PortInUse):
            if not has_choice:
                raise
    raise NoFreePort


def _hold(
    env: NetworksEnv,
    wish: PortRequest,
    port: int,
    addresses: list[str],
    endpoint: EndpointSettings,
    held: list[Publication],
) -> list[Publication]:
    with ExitStack() as undo:
        publications: list[Publication] = []
        for host_ip in addresses:
            target = target_address(host_ip, endpoint.IPAddress, endpoint.GlobalIPv6Address)
            fresh = Publication(wish.protocol, host_ip, port, target, wish.port)
            _refuse_conflict(env, fresh, held)
            try:
                env.reservations.reserve(wish.protocol, host_ip, port)
            except HostAddressMissing:
                # "Every address" includes only families that the host has.
                if host_ip == "::" and not wish.host_ip and publications:
                    continue
                raise
            undo.callback(release_ports, env, [fresh])
            publications.append(fresh)
        undo.pop_all()
        return publications


def _refuse_conflict(env: NetworksEnv, fresh: Publication, held: list[Publication]) -> None:
    others = [each for box in env.store.all_sandboxes() for each in box.publications]
    for other in (*others, *held):
        is_same_port = (other.protocol, other.host_port) == (fresh.protocol, fresh.host_port)
        if is_same_port and _share_address(other.host_ip, fresh.host_ip):
            raise PortAllocated(fresh.host_ip, fresh.host_port)


def _share_address(one: str, other: str) -> bool:
    if (":" in one) != (":" in other):
        return False
    return one == other or one in WILDCARDS or other in WILDCARDS
