"""List the volumes of a stack, and match them with those of another stack."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    build_consumer,
    list_slots,
)
from manager.orchestrator.claims.core.mounts import DataKind, DataMount, to_data_mount
from manager.state.queries.mounts import list_mounts
from manager.state.queries.replication import is_replication_group
from skep.api.anonymous_volumes import is_any_anonymous_volume_name
from skep.api.labels.volume_use import is_member_state
from skep.api.types.services import ServiceSpec


class StackVolume(Struct, frozen=True):
    """A volume that can have a home, and each of its mounts in one stack."""

    name: str
    stack: str
    mounts: list[tuple[VolumeConsumer, DataMount]]

    @property
    def slots(self) -> list[VolumeConsumer]:
        """The slots that mount it."""
        return [slot for slot, _ in self.mounts]

    @property
    def key(self) -> str:
        """Its name in the stack's file; "" if the file gives it a full name.

        Managers get only names, so a full name with the stack's prefix counts as a key too, unless
        it is one that Skep gave to an unnamed volume.
        """
        prefix = f"{self.stack}_"
        if is_any_anonymous_volume_name(self.name):
            return ""
        return self.name.removeprefix(prefix) if self.name.startswith(prefix) else ""

    @property
    def places(self) -> set[tuple[str, int, str]]:
        """The short service name, the slot and the path of each mount."""
        return {(s.name.removeprefix(f"{self.stack}_"), s.slot, m.target) for s, m in self.mounts}

    @property
    def is_shared(self) -> bool:
        """Whether its label declares that its files are independent of each other."""
        return any(mount.is_shared for _, mount in self.mounts)


def map_volumes(state: State, stack: str, specs: Iterable[ServiceSpec]) -> dict[str, StackVolume]:
    """Return the volumes of these services, by name. Slot 1 stands for a replication group."""
    mounts = defaultdict(list)
    for spec in specs:
        consumer = build_consumer(spec, stack, has_auto_claims=True)
        slots = list_slots(state, consumer) if consumer else []
        for slot in slots[:1] if is_replication_group(spec) else slots:
            for mount in list_mounts(spec.TaskTemplate):
                data = None if is_member_state(mount) else to_data_mount(spec, slot.slot, mount)
                if data is not None and data in slot.mounts and data.kind is not DataKind.BIND:
                    mounts[data.source].append((slot, data))
    return {name: StackVolume(name, stack, mounts[name]) for name in sorted(mounts)}


def find_match(volume: StackVolume, sources: Mapping[str, StackVolume]) -> StackVolume | None:
    """Return the source with the same key; if either has none, the one in the same place."""
    matches = [s for s in sources.values() if volume.key and s.key == volume.key] or [
        s for s in sources.values() if not (s.key and volume.key) and s.places & volume.places
    ]
    return matches[0] if len(matches) == 1 else None


def explain_no_match(volume: StackVolume, stack: str, sources: Mapping[str, StackVolume]) -> str:
    """Return why a volume gets no data from a stack, with a remedy if only the keys differ."""
    reason = f"{stack} has no matching volume"
    others = [s for s in sources.values() if s.places & volume.places]
    if len(others) != 1 or find_match(volume, sources):
        return reason
    return (
        f"{reason}. {others[0].name} has the same service and path, but another key: to copy it, "
        f"use that key, or a `name` that does not begin with {volume.stack}_"
    )
