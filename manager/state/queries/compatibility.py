"""The cluster's compatibility level: the release whose behaviour the cluster keeps after upgrades.

Releases before 0.4.0 stored no level, so it is inferred from the schema version, which identifies
the release that the cluster last ran. This also works for backups. The level is stored once the
schema is raised to `LEVEL_SCHEMA`.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel, get_level_of_release
from skep.api.formats import MIN_RELEASE_BY_SCHEMA

LEVEL_SCHEMA: Final = FIELDS[Cluster]["compatibility_level"]


def get_level(view: View | Transaction) -> CompatibilityLevel:
    """Return the cluster's compatibility level."""
    cluster = next(iter(view.clusters), None)
    if cluster is None:
        return NEWEST_LEVEL
    if cluster.compatibility_level is not None:
        return cluster.compatibility_level
    return get_level_of_release(MIN_RELEASE_BY_SCHEMA[min(view.schema, LEVEL_SCHEMA)])


def is_change_disabled(view: View | Transaction, change: BehaviorChange) -> bool:
    """Return whether a behaviour change is disabled at the cluster's compatibility level."""
    return change.is_disabled_at(get_level(view))


def suggest_defaults_flag(view: View | Transaction) -> str:
    """Return the flag that raises a stack's defaults to the cluster's level, at least to 0.4.0."""
    level, lowest = get_level(view), CompatibilityLevel.V0_4
    return f"--defaults {lowest if level.is_below(lowest) else level}"


def raise_schema_and_keep_level(tx: Transaction, schema: int) -> None:
    """Raise the state's schema, and store the level that the old schema implied."""
    level = get_level(tx)
    tx.raise_schema(schema)
    if tx.schema < LEVEL_SCHEMA <= schema:
        for cluster in [*tx.clusters]:
            tx.clusters.update(replace(cluster, compatibility_level=level))
