"""Reserve and release containers' addresses on overlay networks, which the managers assign."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager

from msgspec import UNSET
from msgspec.structs import replace

from api.addresses import parse_ip
from api.errors import AmbiguousPrefix, InvalidArgument, NoSuchNetwork, Unavailable, Unsupported
from api.ids import short_id
from api.types.networks import EndpointIPAMConfig, EndpointSettings
from engine.networks.record import EndpointRecord, NetworkRecord
from engine.overlay.env import OverlayEnv
from engine.ports.attachments import AddressGrant


class AddressMissing(Unavailable):
    """The managers have assigned no address on the network to a container."""

    def __init__(self, network: str) -> None:
        super().__init__(
            f"no address on the network {network}: the managers assigned none to this container"
        )


class MacFollowsAddress(Unsupported):
    """A container on an overlay network must have the MAC address that other nodes derive."""

    def __init__(self, network: str) -> None:
        super().__init__(
            f"the MAC address on the overlay network {network} is derived from the IP address, so "
            "that other nodes can find the container: leave out --mac-address"
        )


@asynccontextmanager
async def reserve_addresses(
    env: OverlayEnv, container_id: str, names: Sequence[str], asked: Mapping[str, EndpointSettings]
) -> AsyncIterator[Mapping[str, EndpointSettings]]:
    """Reserve addresses on overlay networks for a container; yield its endpoint settings.

    Settings for other networks, and those of tasks, pass unchanged. At the end of the block,
    addresses that the container's sandbox does not use are released.
    Errors:  those of `Attachments.attach`.
    """
    state = env.state
    if container_id in state.placed or not any(_may_be_overlay(env, each) for each in asked):
        yield asked
        return
    given: set[tuple[str, str]] = set()
    try:
        found: dict[str, EndpointSettings] = {}
        for ref, settings in asked.items():
            granted = await _attach(env, container_id, names, ref, settings)
            if granted is None:
                found[ref] = settings
                continue
            given.add((container_id, granted.network_id))
            state.granted |= given
            found[granted.network_id] = replace(settings, IPAMConfig=_ipam_config(granted))
        yield found
    except BaseException:
        state.attachments.detached()
        raise
    else:
        if not given <= _places_of(env, container_id):
            state.attachments.detached()
    finally:
        state.granted -= given


def release_addresses(
    env: OverlayEnv, container_id: str, endpoints: Iterable[EndpointRecord]
) -> None:
    """Release a container's overlay addresses among these endpoints. Tasks keep theirs."""
    if container_id in env.state.placed:
        return
    networks = [env.store.find(each.network_id) for each in endpoints]
    overlays = {each.id for each in networks if each is not None and each.overlay is not None}
    # `reserve_addresses` releases addresses that it has not handed over yet.
    if any((container_id, each) not in env.state.granted for each in overlays):
        env.state.attachments.detached()


def _places_of(env: OverlayEnv, container_id: str) -> set[tuple[str, str]]:
    sandbox = env.store.sandbox(container_id)
    return {(container_id, each.network_id) for each in (sandbox.endpoints if sandbox else ())}


async def _attach(
    env: OverlayEnv, container_id: str, names: Sequence[str], ref: str, settings: EndpointSettings
) -> AddressGrant | None:
    if not _may_be_overlay(env, ref):
        return None
    network = _find_network(env, ref)
    every = [*names[:1], *(settings.Aliases or []), short_id(container_id), *names[1:]]
    known_as = [name for name in dict.fromkeys(every) if name]
    addresses = _asked_addresses(settings)
    # The cluster may have replaced a network by one of the same name, unknown to this node so far.
    for wanted in dict.fromkeys([network.id if network is not None else ref, ref]):
        granted = await env.state.attachments.attach(container_id, wanted, known_as, addresses)
        if granted is not None:
            return granted
    return None


def _asked_addresses(settings: EndpointSettings) -> list[str]:
    """Return the addresses that a user asked for, in short form. Errors: InvalidArgument."""
    wishes = settings.IPAMConfig or EndpointIPAMConfig()
    asked = []
    for version, wish in ((4, wishes.IPv4Address), (6, wishes.IPv6Address)):
        if not wish:
            continue
        try:
            address = parse_ip(wish)
        except ValueError as error:
            raise InvalidArgument(f"invalid IPv{version} address: {wish}") from error
        if address.version != version:
            raise InvalidArgument(f"invalid IPv{version} address: {wish}")
        asked.append(str(address))
    return asked


def _may_be_overlay(env: OverlayEnv, ref: str) -> bool:
    network = _find_network(env, ref)
    return network is None or network.overlay is not None


def _find_network(env: OverlayEnv, ref: str) -> NetworkRecord | None:
    try:
        return env.store.get(ref)
    except (NoSuchNetwork, AmbiguousPrefix):
        return None


def _ipam_config(granted: AddressGrant) -> EndpointIPAMConfig:
    return EndpointIPAMConfig(
        IPv4Address=next((each for each in granted.addresses if ":" not in each), UNSET),
        IPv6Address=next((each for each in granted.addresses if ":" in each), UNSET),
    )
