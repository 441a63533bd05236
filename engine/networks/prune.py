"""Remove unused networks."""

from __future__ import annotations

from collections.abc import Collection

from engine.core.timestamps import parse_until
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import LOCAL, NetworkRecord
from engine.networks.remove import NetworkInUse, remove
from skep.api.filters import Filters, passes_label_filters
from skep.api.types.networks import NetworkPruneResponse

_KEYS = frozenset({"label", "label!", "until"})


async def prune(
    env: NetworksEnv, filters: Filters, in_use: Collection[str] = ()
) -> NetworkPruneResponse:
    """Remove the unused networks that match the filters, and return their names.

    `in_use` holds the names or ids of networks that stopped containers are connected to.
    Errors:  InvalidFilter, InvalidArgument (until), Internal.
    """
    filters.check(_KEYS)
    now_ns = env.events.now_ns()
    until_ns = min((parse_until(value, now_ns) for value in filters.get("until", ())), default=None)
    removed = []
    for record in env.store.all():
        if (
            record.name in in_use
            or record.id in in_use
            or not _is_prunable(record, filters, until_ns)
        ):
            continue
        try:
            await remove(env, record.id)
        except NetworkInUse:
            continue
        removed.append(record.name)
    env.events.publish("network", "prune", "", {"reclaimed": "0"})
    return NetworkPruneResponse(removed or None)


def _is_prunable(record: NetworkRecord, filters: Filters, until_ns: int | None) -> bool:
    return (
        record.name not in PREDEFINED_NAMES
        and record.scope == LOCAL
        and record.configuration is None
        and (until_ns is None or record.created_ns < until_ns)
        and passes_label_filters(record.labels, filters)
    )
