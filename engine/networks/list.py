"""List networks."""

from __future__ import annotations

from engine.core.networks.network_filters import KEYS, matches
from engine.networks.env import NetworksEnv
from engine.networks.inspect import to_network_summary
from engine.networks.predefined import PREDEFINED_NAMES
from skep.api.filters import Filters, InvalidFilter
from skep.api.types.networks import Network


async def list_networks(env: NetworksEnv, filters: Filters) -> list[Network]:
    """Return the networks that match all filters, oldest first. Errors: InvalidFilter."""
    filters.check(KEYS)
    dangling = filters.flag("dangling")
    kinds = set(filters.get("type", ()))
    if unknown := kinds - {"builtin", "custom"}:
        raise InvalidFilter(f"type={unknown.pop()}")
    networks = []
    for record in env.store.all():
        network = to_network_summary(record)
        kind = "builtin" if record.name in PREDEFINED_NAMES else "custom"
        is_dangling = kind == "custom" and not env.store.sandboxes_on(record.id)
        if (
            matches(network, filters)
            and (not kinds or kind in kinds)
            and (dangling is None or dangling == is_dangling)
        ):
            networks.append(network)
    return networks
