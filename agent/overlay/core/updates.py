"""Merge pending overlay network updates, and decide which failed updates to report."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Generic, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)

T = TypeVar("T", bound=Member | OverlayService)


def merge_updates(first: OverlayUpdate, second: OverlayUpdate) -> OverlayUpdate:
    """Coalesce two updates into one that has at most one entry per changed object."""
    if second.is_complete:
        return second
    networks = {update.network_id: update for update in first.networks}
    for update in second.networks:
        earlier = networks.get(update.network_id)
        networks[update.network_id] = update if earlier is None else _merge_network(earlier, update)
    keys = first.keys if second.keys is None else second.keys
    return replace(first, networks=tuple(networks.values()), keys=keys, sequence=second.sequence)


def _merge_network(first: NetworkUpdate, second: NetworkUpdate) -> NetworkUpdate:
    # A removal, or the full state of a network, supersedes all earlier changes.
    if second.is_gone or second.network is not None:
        return second
    members = _Delta(first.members, first.removed_members).merge(
        _Delta(second.members, second.removed_members)
    )
    services = _Delta(first.services, first.removed_services).merge(
        _Delta(second.services, second.removed_services)
    )
    return replace(
        first,
        members=members.changed,
        removed_members=members.removed_ids,
        services=services.changed,
        removed_services=services.removed_ids,
        targets=_merge_targets(first, second),
    )


def _merge_targets(first: NetworkUpdate, second: NetworkUpdate) -> tuple[TargetsChange, ...]:
    """Merge changes of load-balancer targets; a full service entry supersedes earlier changes."""
    replaced_services = {service.id for service in second.services}.union(second.removed_services)
    merged = {
        change.service_id: change
        for change in first.targets
        if change.service_id not in replaced_services
    }
    for change in second.targets:
        earlier = merged.get(change.service_id, TargetsChange(service_id=change.service_id))
        removed_now = set(change.removed)
        remaining = {
            key: weight for key, weight in earlier.targets.items() if key not in removed_now
        }
        removed = dict.fromkeys((*earlier.removed, *change.removed))
        merged[change.service_id] = replace(
            change,
            targets={**remaining, **change.targets},
            removed=tuple(key for key in removed if key not in change.targets),
            canaries=(*(key for key in earlier.canaries if key in remaining), *change.canaries),
        )
    return tuple(merged.values())


class _Delta(Struct, Generic[T], frozen=True):
    """Objects that were added or changed, and the ids of removed objects."""

    changed: tuple[T, ...]
    removed_ids: tuple[str, ...]

    def merge(self, later: _Delta[T]) -> _Delta[T]:
        """Combine two deltas; the later one wins for each id."""
        changed_ids = {item.id for item in later.changed}
        superseded = changed_ids.union(later.removed_ids)
        remaining = (item for item in self.changed if item.id not in superseded)
        removed_ids = dict.fromkeys((*self.removed_ids, *later.removed_ids))
        return _Delta(
            changed=(*remaining, *later.changed),
            removed_ids=tuple(id_ for id_ in removed_ids if id_ not in changed_ids),
        )


class UpdateFailures:
    """Tracks the overlay resources that failed to apply, before and since the last full resync.

    After a failure, the node requests a full resync. The failure is reported only if it recurs.
    """

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}
        self._previously_failed: frozenset[str] = frozenset()

    def record(self, reasons: Mapping[str, str], *, is_complete: bool) -> None:
        """Record an update's errors, keyed by resource description, such as "the network web"."""
        if is_complete:
            self._previously_failed, self._reasons = frozenset(self._reasons), {}
        self._reasons.update(reasons)

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each resource that failed again after a resync."""
        return [
            NodeProblem(
                reason="network-state-lost",
                message=f"Skep cannot set up {resource}: {reason}. It keeps trying; until then, "
                "drain the node",
            )
            for resource, reason in self._reasons.items()
            if resource in self._previously_failed
        ]
