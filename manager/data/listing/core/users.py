"""Find the services that mount each named volume."""

from __future__ import annotations

from collections import defaultdict
from typing import Final, TypeAlias

from manager.data.core.groups import is_slot_mounting
from manager.inventory.core.mounts import has_named_volumes, list_service_mounts
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.image_volumes import is_left_behind
from manager.orchestrator.core.replicated import get_replicas
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_mounts

ServicesByVolume: TypeAlias = dict[str, list[Service]]

_MAX_SLOTS: Final = 1000


def index_users(view: State) -> ServicesByVolume:
    """Return the visible services by the names of the volumes that their slots mount."""
    users: ServicesByVolume = defaultdict(list)
    for service in view.services.scan():
        if not service.is_removed:
            for name in _list_volumes(view, service):
                users[name].append(service)
    return users


def _list_volumes(view: State, service: Service) -> set[str]:
    spec = service.spec
    # The specs do not name the unnamed volumes that carry over.
    claims = view.claims.by(service=spec.Name)
    unnamed = (c for c in claims if c.source and c.slot and is_slot_mounting(view, c))
    names = {claim.source for claim in unnamed if not is_left_behind(view, claim)}
    if has_named_volumes(spec.TaskTemplate):
        is_per_slot = any("{{" in (mount.Source or "") for mount in list_mounts(spec.TaskTemplate))
        slot_count = min(max(get_replicas(spec), 1), _MAX_SLOTS) if is_per_slot else 1
        for slot in range(1, slot_count + 1):
            names.update(mount.name for mount in list_service_mounts(service, slot))
    return names
