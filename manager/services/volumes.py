"""Describe a service's named volumes for its page in the dashboard.

A volume's *home* is the node to which a claim pins it.
"""

from __future__ import annotations

import asyncio
from typing import Final

from manager.inventory.core.locations import locate_volume
from manager.inventory.core.mounts import VolumeMount, list_service_mounts
from manager.orchestrator.claims.core.consumers import (
    get_service_consumer,
    is_volume_protected,
    list_consumer_claims,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.data_loss.core.hazards import list_service_hazards
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.data_copies import list_unready_claims
from manager.state.queries.node_status import get_node_name
from manager.state.refs import resolve_service
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.data.service_volumes import ServiceVolume, ServiceVolumes, VolumePlacement

_MAX_SLOTS: Final = 20
_MAX_NODES: Final = 5


async def list_service_volumes(env: ClusterEnv, ref: str) -> ServiceVolumes:
    """Return a service's named volumes and data-loss risks. Errors: NoSuchService, AmbiguousRef."""
    view = env.store.view()
    return await asyncio.to_thread(describe_volumes, view, resolve_service(view.services, ref))


def describe_volumes(view: View, service: Service) -> ServiceVolumes:
    """Return the distinct volumes of a service's first `_MAX_SLOTS` slots, and their risks."""
    first_slots: dict[VolumeMount, int] = {}
    for slot in range(1, min(max(get_replicas(service.spec), 1), _MAX_SLOTS) + 1):
        for mount in list_service_mounts(service, slot):
            first_slots.setdefault(mount, slot)
    return ServiceVolumes(
        Volumes=[
            _describe_volume(view, service, slot, mount) for mount, slot in first_slots.items()
        ],
        Hazards=list_service_hazards(view, service),
    )


def _describe_volume(view: View, service: Service, slot: int, mount: VolumeMount) -> ServiceVolume:
    copies = locate_volume(view, get_owner(service), mount.name, view.tasks.by(service=service.id))
    consumer = get_service_consumer(view, service)
    claims = [] if consumer is None else list_consumer_claims(view, consumer.in_slot(slot))
    claim = next((claim for claim in claims if mount.name in claim.sources), None)
    unready = list_unready_claims(view, get_owner(service))
    storage_types = {copy.storage for copy in copies} or {mount.storage}
    if claim is not None:
        placement = VolumePlacement.HOME
    elif VolumeStorage.SHARED in (mount.storage, *storage_types):
        placement = VolumePlacement.REMOTE
    elif consumer is None or mount.is_cache or storage_types == {VolumeStorage.MEMORY}:
        placement = VolumePlacement.PER_NODE
    else:
        will_be_pinned = is_volume_protected(view, service, mount.name, slot)
        placement = VolumePlacement.HOME if will_be_pinned else VolumePlacement.NONE
    return ServiceVolume(
        Name=mount.name,
        Target=mount.target,
        IsReadOnly=not mount.is_writable,
        Placement=placement,
        Home="" if claim is None else get_hostname(view, claim),
        Nodes=[get_node_name(view, copy.node_id) for copy in copies[:_MAX_NODES]],
        NodeCount=len(copies),
        IsUnfilled=any(c.is_unfilled and c.source == mount.name for c in unready),
    )
