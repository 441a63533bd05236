"""Name the volumes whose standby copies or takeovers a deploy or a rollback ends."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

from manager.state.queries.mounts import list_mounts
from skep.api.labels.row import Label
from skep.api.labels.standby_copies import get_standby_labels
from skep.api.labels.table.standby_copies import STANDBY_INTERVAL, STANDBY_TAKEOVER
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.services import ServiceSpec


def iter_standby_hazards(
    before: Collection[ServiceSpec], after: Collection[ServiceSpec]
) -> Iterator[Hazard]:
    """Yield a hazard for each such volume. None blocks, since the home keeps the data."""
    copies, takeovers = (
        _list_labelled(before, label) - _list_labelled(after, label)
        for label in (STANDBY_INTERVAL, STANDBY_TAKEOVER)
    )
    for volume in sorted(copies | takeovers):
        if volume in copies:
            effect, name = "is deleted", STANDBY_INTERVAL.name
        else:
            effect, name = "no longer takes over from a lost node", STANDBY_TAKEOVER.name
        yield Hazard(
            Kind=HazardKind.DATA.value,
            Object=f"volume {volume}",
            Message=f"its standby copy {effect}",
            Remedy=f"if that is not intended, deploy with {name}",
        )


def _list_labelled(specs: Collection[ServiceSpec], label: Label[Any]) -> set[str]:
    mounts = (mount for spec in specs for mount in list_mounts(spec.TaskTemplate))
    return {m.Source for m in mounts if m.Source and label.read(get_standby_labels(m))}
