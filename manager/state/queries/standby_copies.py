"""Find the standby copies of a volume, and outdate them when its data is replaced."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.queries.volume_ids import is_same_volume


def list_standby_copies(
    state: View | Transaction, name: str, stack: str
) -> list[tuple[StandbyCopy, int]]:
    """Return the copies of a volume's present data, newest first, each with the volume's index."""
    copies = [
        (copy, index)
        for copy in state.unfiltered.standby_copies.by(volume=name)
        for index, volume in enumerate(copy.volumes)
        if volume.name == name and not volume.is_outdated
        if is_same_volume(state, name, stack, volume.owner)
    ]
    return sorted(copies, key=lambda pair: (-pair[0].time_ns, pair[0].id))


def outdate_standby_copies(tx: Transaction, name: str, stack: str) -> None:
    """Keep services from starting on the present copies of a volume."""
    for copy, index in list_standby_copies(tx, name, stack):
        volumes = [*copy.volumes]
        volumes[index] = replace(volumes[index], is_outdated=True)
        tx.standby_copies.update(replace(copy, volumes=volumes))
