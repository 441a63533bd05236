"""A versioned part of an overlay network's state, shared by all nodes, with a change history.

A reader tracks only its last-read version. Readers at the same version get the same update
object, so that it is computed and encoded once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.dispatcher.core.overlays import DirtySet
from manager.rollouts.core.traffic import split_side_id
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayService,
    TargetsChange,
    canary_side_id,
    with_canaries,
)

_MIN_HISTORY_ITEMS: Final = 1024

TargetWeights: TypeAlias = dict[str, int | None]


@dataclass(slots=True)
class CurrentValues:
    """The current values of objects that may have changed. None means removed.

    `targets` maps the ids of services that are not in `services` to their updated task weights.
    """

    members: dict[str, Member | None] = field(default_factory=dict)
    services: dict[str, OverlayService | None] = field(default_factory=dict)
    targets: dict[str, TargetWeights] = field(default_factory=dict)


class Feed:
    """A versioned set of members and services. If `network` is given, a full read includes it."""

    def __init__(self, network_id: str, network: ClusterNetwork | None = None) -> None:
        self._network_id = network_id
        self._network = network
        self.version = 0
        self.members: dict[str, Member] = {}
        self.services: dict[str, OverlayService] = {}  # without targets and canaries
        self.targets: dict[str, dict[str, int]] = {}
        self._canaries: dict[str, set[str]] = {}  # of each HTTP route in a rollout
        # The services whose target port depends on their targets (port_moves.py).
        self.moving_ids: set[str] = set()
        # The objects from which the weights of a rollout were computed (rollout_targets.py).
        self.rollouts: dict[str, tuple[Service, Rollout]] = {}
        # The changed ids of each recent version, and the total id count.
        self._history: deque[DirtySet] = deque()
        self._history_items = 0
        # Cached results of `read`, cleared on each change.
        self._updates: dict[tuple[int | None, bool, bool], NetworkUpdate] = {}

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
        self._put_canaries(current.targets)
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

    def read(
        self,
        since: int | None,
        *,
        supports_target_deltas: bool = True,
        supports_canary_deltas: bool = False,
    ) -> NetworkUpdate:
        """Return the changes since a version, or the full state if `since` is None.

        An update that spans several versions may remove an object that the reader never saw.
        """
        key = (
            since,
            supports_target_deltas or since is None,
            supports_canary_deltas or since is None,
        )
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
                elif not supports_canary_deltas:
                    dirty.services.update(self._list_changed_rollouts(dirty))
                self._updates[key] = self._build_update(dirty)
        return self._updates[key]

    def _list_changed_rollouts(self, dirty: DirtySet) -> list[str]:
        """Return the canary sides with changed targets, and their services.

        Nodes up to 0.4.0 weigh a service by its canary side, but apply deltas in any order.
        """
        ids = {split_side_id(id_)[0] for id_ in dirty.targets} & self.services.keys()
        pairs = ((id_, canary_side_id(id_)) for id_ in ids)
        return [id_ for pair in pairs if pair[1] in dirty.targets for id_ in pair]

    def _put_member(self, member_id: str, member: Member | None) -> bool:
        old = self.members.pop(member_id, None)
        if member is not None:
            self.members[member_id] = member
        return old != member

    def _put_service(self, service_id: str, service: OverlayService | None) -> bool:
        tables = self.services, self.targets, self._canaries
        old = [table.pop(service_id, None) for table in tables]
        if service is not None:
            self.services[service_id] = _strip(service)
            self.targets[service_id] = dict(service.targets)
            if (canaries := _get_canaries(service)) is not None:
                self._canaries[service_id] = canaries
        return old != [table.get(service_id) for table in tables]

    def _find_target_delta(self, service: OverlayService | None) -> TargetWeights:
        """Return the weights of a service's added and removed targets, if that is its only change.

        The result is empty if the change involves a target of weight 0, which gets no traffic.
        A node may still know it with another weight, and a delta would leave it in that node's DNS.
        """
        if service is None or _strip(service) != self.services.get(service.id):
            return {}
        if _get_canaries(service) != self._canaries.get(service.id):
            return {}
        if service.group is not None:  # an older node would balance over the added standbys
            return {}
        difference = self.targets[service.id].items() ^ service.targets.items()
        weights = {id_: service.targets.get(id_) for id_, weight in difference if weight}
        return weights if len(weights) == len(difference) else {}

    def _put_targets(self, service_id: str, weights: TargetWeights) -> set[str]:
        targets = self.targets[service_id]
        changed = {id_ for id_, weight in weights.items() if targets.get(id_) != weight}
        for task_id in changed:
            if (weight := weights[task_id]) is not None:
                targets[task_id] = weight
            else:
                del targets[task_id]
        return changed

    def _put_canaries(self, changes: Mapping[str, TargetWeights]) -> None:
        """Update the routes' canaries from the canary sides, whose targets must be up to date."""
        for service_id in changes.keys() & self._canaries.keys():
            side = self.targets.get(canary_side_id(service_id), {})
            self._canaries[service_id].difference_update(changes[service_id])
            self._canaries[service_id].update(id_ for id_ in changes[service_id] if id_ in side)

    def _build_update(self, dirty: DirtySet) -> NetworkUpdate:
        members, services = self.members, self.services
        return NetworkUpdate(
            network_id=self._network_id,
            members=tuple(members[id_] for id_ in dirty.members if id_ in members),
            removed_members=tuple(id_ for id_ in dirty.members if id_ not in members),
            services=tuple(self._build_service(id_) for id_ in dirty.services if id_ in services),
            removed_services=tuple(id_ for id_ in dirty.services if id_ not in services),
            targets=tuple(
                self._build_targets_change(service_id, task_ids)
                for service_id, task_ids in dirty.targets.items()
                if service_id not in dirty.services
            ),
        )

    def _build_service(self, service_id: str) -> OverlayService:
        service = replace(self.services[service_id], targets=dict(self.targets[service_id]))
        return with_canaries(service, self._canaries.get(service_id, ()))

    def _build_targets_change(self, service_id: str, task_ids: set[str]) -> TargetsChange:
        weights = self.targets[service_id]
        return TargetsChange(
            service_id=service_id,
            targets={id_: weights[id_] for id_ in task_ids if id_ in weights},
            removed=tuple(id_ for id_ in task_ids if id_ not in weights),
            canaries=tuple(task_ids.intersection(self._canaries.get(service_id, ()))),
        )


def _strip(service: OverlayService) -> OverlayService:
    return with_canaries(replace(service, targets={}), ())


def _get_canaries(service: OverlayService) -> set[str] | None:
    return set(service.http.split.canaries) if service.http and service.http.split else None
