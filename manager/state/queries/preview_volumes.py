"""Find the volumes that a preview declares, and label those that an operation creates for it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.stacks import find_latest, list_services
from skep.api.previews import PREVIEW_LABEL, is_own_mount, is_slot_volume
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec

_MAX_SLOTS: Final = 1000


def list_own_mounts(spec: ServiceSpec, stack: str) -> list[Mount]:
    """Return a service's mounts of the volumes that its stack declares."""
    return [m for m in list_mounts(spec.TaskTemplate) if is_own_mount(m, stack, spec.Name)]


def expand_volume_names(spec: ServiceSpec, mounts: Iterable[Mount]) -> set[str]:
    """Return the volumes of mounts in all slots, except those whose names depend on the node."""
    expander, replicated = SourceExpander(spec.Name, spec.Labels), spec.Mode.Replicated
    slot_count = min((replicated.Replicas if replicated else 0) or 1, _MAX_SLOTS)
    return {
        expander.expand(mount.Source, slot + 1)
        for mount in mounts
        if mount.Type == "volume" and mount.Source
        for slot in range(slot_count if "{{" in mount.Source else 1)
    } - {""}


def with_preview_label(
    state: View | Transaction, stack: str, volume: str, labels: Mapping[str, str]
) -> dict[str, str]:
    """Return the labels of a volume to install, with a preview's id if it is that preview's own."""
    state = state.unfiltered
    others = {key: value for key, value in labels.items() if key != PREVIEW_LABEL}
    latest = find_latest(state, stack)
    if latest is None or latest.preview is None:
        return others
    copies = [copy for copy in state.node_volumes.by(volume=volume) if copy.owner == stack]
    if copies:
        is_own = any(copy.preview_id == latest.preview.id for copy in copies)
    else:
        specs = [saved.spec for saved in latest.snapshot.services.values()]
        is_own = any(
            is_slot_volume(volume, spec.Name)
            or volume in expand_volume_names(spec, list_own_mounts(spec, stack))
            for spec in (*specs, *(service.spec for service in list_services(state, stack)))
        )
    return others | {PREVIEW_LABEL: latest.preview.id} if is_own else others
