"""List volumes."""

from __future__ import annotations

from api.filters import Filters, passes_label_filters
from api.types.volumes import VolumeListResponse
from engine.core.volume import DRIVER
from engine.core.volume_filters import LIST_KEYS, matches_name
from engine.volumes.env import VolumesEnv
from engine.volumes.inspect import to_api


def list_volumes(env: VolumesEnv, filters: Filters) -> VolumeListResponse:
    """Return the volumes that match the filters, sorted by name. Errors: InvalidFilter."""
    filters.check(LIST_KEYS)
    dangling = filters.flag("dangling")
    drivers = filters.get("driver", ())
    if drivers and DRIVER not in drivers:
        return VolumeListResponse()
    return VolumeListResponse(
        [
            to_api(env, record)
            for record in env.store.all()
            if matches_name(filters, record.name)
            and passes_label_filters(record.labels or {}, filters)
            and (dangling is None or dangling != bool(env.store.references(record.name)))
        ]
    )
