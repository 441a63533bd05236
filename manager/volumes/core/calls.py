"""Choose and record the calls to a CSI plugin's controller service for a cluster volume.

CSI has no fencing token, so a plugin cannot detect a deposed leader, whose delayed attach could
arrive after the next leader's detach. To prevent that, `Volume.open_call` acts as a lease:

    none ── begin ──► open ── response, or CALL_EXPIRY_S ──► none
                        └── begin the same call ──► repeated ── CALL_EXPIRY_S ──► none

A call is *open* while it may still take effect. The caller's timeout starts before `begin` is
committed. The expiry timer starts when a leader first sees the open call, and runs on that leader's
own clock.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from manager.state.objects.volume import CsiCall, CsiMethod, OpenCsiCall, Volume
from manager.volumes.core.publications import put_publication
from skep.api.types.cluster_volumes import PublishState, VolumeInfo

CALL_TIMEOUT_S: Final = 60.0
CALL_EXPIRY_S: Final = 90.0

_METHODS: Final = {
    PublishState.PENDING_PUBLISH: CsiMethod.PUBLISH,
    PublishState.PENDING_CONTROLLER_UNPUBLISH: CsiMethod.UNPUBLISH,
}


class CsiResult(Struct, frozen=True, kw_only=True):
    """The result of a call. If `is_final` is false, the call may still take effect."""

    error: str = ""
    is_final: bool = True
    info: VolumeInfo | None = None
    context: dict[str, str] = field(default_factory=dict)


def list_calls(volume: Volume) -> list[CsiCall]:
    """Return the calls that a volume needs. Any one of them may begin now."""
    calls, open_call = _list_needed_calls(volume), volume.open_call
    if open_call is None:
        return calls
    # Calls are idempotent, but an open call is repeated only once: each repeat delays its expiry.
    return [open_call.call] if open_call.call in calls and not open_call.is_repeat else []


def begin(volume: Volume, call: CsiCall, call_id: str) -> Volume:
    """Record a call as the volume's open call; do nothing if the call is not allowed now."""
    if call not in list_calls(volume):
        return volume
    return replace(volume, open_call=OpenCsiCall(call_id, call, volume.open_call is not None))


def is_open(volume: Volume, call_id: str) -> bool:
    """Return whether this call is the volume's open call."""
    return volume.open_call is not None and volume.open_call.id == call_id


def expire(volume: Volume, call_id: str) -> Volume:
    """Clear the volume's open call, if it has this id, once it can no longer take effect."""
    return replace(volume, open_call=None) if is_open(volume, call_id) else volume


def finish(volume: Volume, call_id: str, result: CsiResult) -> Volume:
    """Return the volume with the result of its open call; ignore results of other calls."""
    open_call = volume.open_call
    if open_call is None or open_call.id != call_id:
        return volume
    if result.is_final and not open_call.is_repeat:
        volume = replace(volume, open_call=None)
    volume = with_error(volume, open_call.call, result.error)
    return volume if result.error else _apply_success(volume, open_call.call, result)


def with_error(volume: Volume, call: CsiCall, error: str) -> Volume:
    """Return the volume with a call's error recorded; an empty `error` clears it."""
    if publication := volume.publications.get(call.node_id):
        return put_publication(volume, replace(publication, controller_error=error))
    return replace(volume, error=error)


def is_deleted(volume: Volume) -> bool:
    """Return whether a removed volume has no storage, so that its name can be reused."""
    return volume.is_removed and volume.info is None and volume.open_call is None


def _list_needed_calls(volume: Volume) -> list[CsiCall]:
    if volume.info is None:
        # Finish a pending CreateVolume even after removal: only its response has the id to delete.
        return [] if is_deleted(volume) else [CsiCall(CsiMethod.CREATE)]
    if volume.is_removed and not volume.publications:
        return [CsiCall(CsiMethod.DELETE)]
    return [
        CsiCall(_METHODS[publication.state], publication.node_id)
        for publication in volume.publications.values()
        if publication.state in _METHODS
    ]


def _apply_success(volume: Volume, call: CsiCall, result: CsiResult) -> Volume:
    match call.method:
        case CsiMethod.CREATE | CsiMethod.DELETE:
            return replace(volume, info=result.info)
        case CsiMethod.PUBLISH:
            publication = volume.publications[call.node_id]
            if publication.state is not PublishState.PENDING_PUBLISH:  # its tasks ended meanwhile
                return volume
            published = replace(publication, state=PublishState.PUBLISHED, context=result.context)
            return put_publication(volume, published)
        case CsiMethod.UNPUBLISH:
            others = {k: v for k, v in volume.publications.items() if k != call.node_id}
            return replace(volume, publications=others)
