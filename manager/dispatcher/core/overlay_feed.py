"""A versioned part of an overlay network's state, shared by all nodes, with a change history.

A reader tracks only its last-read version. Readers at the same version get the same update
object, so that it is computed and encoded once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from msgspec.structs import replace

from manager.dispatcher.core.overlays import DirtySet
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.overlay import Member, NetworkUpdate, OverlayService, TargetsChange

_MIN_HISTORY_ITEMS: Final = 1024


@dataclass(slots=True)
class CurrentValues:
    """The current values of objects that may have changed. None or a weight of 0 means removed.

    `targets` maps the ids of services that are not in `services` to their updated task weights.
    """

    members: dict[str, Member | None] = field(default_factory=dict)
    services: dict[str, OverlayService | None] = field(default_factory=dict)
    targets: dict[str, dict[str, int]] = field(default_factory=dict)


class Feed:
    """A versioned set of members and services. If `network` is given, a full read includes it."""

    def __init__(self, network_id: str, network: ClusterNetwork | None = None) -> None:
        self._network_id = network_id
        self._network = network
        self.version = 0
        self.members: dict[str, Member] = {}
        self.services: dict[str, OverlayService] = {}  # without targets
        self.targets: dict[str, dict[str, int]] = {}
        # The services whose target port depends on their targets (port_moves.py).
        self.moving_ids: set[str] = set()
        # The changed ids of each recent version, and the total id count.
        self._history: deque[DirtySet] = deque()
        self._history_items = 0
        # Cached results of `read`, cleared on each change.
        self._updates: dict[tuple[int | None, bool], NetworkUpdate] = {}

    def commit(self, current: CurrentValues) -> bool:
        """Store the values; return whether any has changed, which creates a new version."""
        changed = DirtySet()
        for member_id, member in current.members.items():
            if self._put_member(member_id, member):
                changed.members.add(member_id)
        for service_id, service in current.services.items():
            if weights := self._find_target_delta(service):
                changed.targets[service_id] = self._put_targets(service_id, weights)
            elif self._put_service(service_id, service):
                changed.services.add(service_id)
        for service_id, weights in current.targets.items():
            if task_ids := self._put_targets(service_id, weights):
                changed.targets[service_id] = task_ids
        if not changed.count_items():
            return False
        self.version += 1
        self._updates.clear()
        self._history.append(changed)
        self._history_items += changed.count_items()
        # Trim the history: once the changes outnumber the members, a full read is cheaper.
        max_items = max(_MIN_HISTORY_ITEMS, len(self.members))
        while self._history_items - changed.count_items() > max_items:
            self._history_items -= self._history.popleft().count_items()
        return True

    def has_history_since(self, version: int) -> bool:
        """Return whether the history still contains all changes made after `version`."""
        return self.version - version <= len(self._history)

    def read(self, since: int | None, *, supports_target_deltas: bool = True) -> NetworkUpdate:
        """Return the changes since a version, or the full state if `since` is None.

        An update that spans several versions may remove an object that the reader never saw.
        """
        key = since, supports_target_deltas or since is None
        if key not in self._updates:
            if since is None:
                dirty = DirtySet(set(self.members), set(self.services))
                self._updates[key] = replace(self._build_update(dirty), network=self._network)
            else:
                dirty = DirtySet()
                for changed in islice(reversed(self._history), self.version - since):
                    dirty.add(changed)
                if not supports_target_deltas:
                    dirty.services.update(dirty.targets)
                self._updates[key] = self._build_update(dirty)
        return self._updates[key]

    def _put_member(self, member_id: str, member: Member | None) -> bool:
        old = self.members.pop(member_id, None)
        if member is not None:
            self.members[member_id] = member
        return old != member

    def _put_service(self, service_id: str, service: OverlayService | None) -> bool:
        old = self.services.pop(service_id, None), self.targets.pop(service_id, None)
        if service is not None:
            self.services[service_id] = replace(service, targets={})
            self.targets[service_id] = dict(service.targets)
        return old != (self.services.get(service_id), self.targets.get(service_id))

    def _find_target_delta(self, service: OverlayService | None) -> dict[str, int]:
        """Return the weights of a service's added and removed targets, if that is its only change.

        The result is empty if the change involves a target of weight 0, which gets no traffic,
        because a delta uses that weight to mean removal.
        """
        if service is None or replace(service, targets={}) != self.services.get(service.id):
            return {}
        if service.group is not None:  # an older node would balance over the added standbys
            return {}
        difference = self.targets[service.id].items() ^ service.targets.items()
        weights = {id_: service.targets.get(id_, 0) for id_, weight in difference if weight}
        return weights if len(weights) == len(difference) else {}

    def _put_targets(self, service_id: str, weights: Mapping[str, int]) -> set[str]:
        targets = self.targets[service_id]
        changed = {id_ for id_, weight in weights.items() if targets.get(id_, 0) != weight}
        for task_id in changed:
            if weights[task_id]:
                targets[task_id] = weights[task_id]
            else:
                del targets[task_id]
        return changed

    def _build_update(self, dirty: DirtySet) -> NetworkUpdate:
        members, services = self.members, self.services
        return NetworkUpdate(
            network_id=self._network_id,
            members=tuple(members[id_] for id_ in dirty.members if id_ in members),
            removed_members=tuple(id_ for id_ in dirty.members if id_ not in members),
            services=tuple(
                replace(services[id_], targets=dict(self.targets[id_]))
                for id_ in dirty.services
                if id_ in services
            ),
            removed_services=tuple(id_ for id_ in dirty.services if id_ not in services),
            targets=tuple(
                self._build_targets_change(service_id, task_ids)
                for service_id, task_ids in dirty.targets.items()
                if service_id not in dirty.services
            ),
        )

    def _build_targets_change(self, service_id: str, task_ids: set[str]) -> TargetsChange:
        weights = self.targets[service_id]
        return TargetsChange(
            service_id=service_id,
            targets={id_: weights[id_] for id_ in task_ids if id_ in weights},
            removed=tuple(id_ for id_ in task_ids if id_ not in weights),
        )
