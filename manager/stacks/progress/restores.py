"""Let a deploy wait for the restore of a lost volume whose dump a new service must load.

Only that service has the image and the command that load the dump, so a rollback would make the
restore impossible. The volume's claim keeps the tasks from starting on an empty volume meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import (
    State,
    get_service_consumer,
    list_consumer_claims,
    list_slots,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.services.core.backup_mounts import list_labelled_mounts
from manager.services.core.backup_settings import merge_labels
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import is_up
from skep.api.labels.backups import has_backup_settings
from skep.api.labels.table.backups import BACKUP_LOAD
from skep.api.types.data.volume_operations import VolumeOperationKind


class AwaitedDump(Struct, frozen=True, kw_only=True):
    """A volume that is lost, or that a restore has worked on since the deploy began.

    reason:   what the deploy waits for, and the command to run; "" once the volume is back.
    restore:  the newest of these restores.
    """

    claim: Claim
    reason: str
    restore: VolumeOperation | None


def list_awaited_dumps(
    state: State, created_ids: Iterable[str], since_ns: int
) -> list[AwaitedDump]:
    """Return the dumps that the services created by a deploy must load, or have loaded."""
    services = filter(None, map(state.services.get, created_ids))
    return [
        dump
        for service in services
        if has_backup_settings(service.spec)
        for dump in _iter_dumps(state, service, since_ns)
    ]


def find_awaited_dump(
    state: State, dumps: Sequence[AwaitedDump], service: Service
) -> AwaitedDump | None:
    """Return a dump that a service waits for: it mounts that volume, or data on its lost node."""
    claims = _list_claims(state, service) if dumps else []
    matches = [
        dump
        for dump in dumps
        for claim in claims
        if claim.id == dump.claim.id
        or (claim.node_id == dump.claim.node_id and not is_up(state.nodes.get(claim.node_id)))
    ]
    return max(matches, key=lambda dump: bool(dump.reason), default=None)


def _iter_dumps(state: State, service: Service, since_ns: int) -> Iterator[AwaitedDump]:
    mounts = list_labelled_mounts(state, service.spec, get_owner(service))
    volumes = {mount.volume for mount in mounts if BACKUP_LOAD.is_set(merge_labels([mount]))}
    for claim in _list_claims(state, service) if volumes else ():
        # A newer claim's volume may only be missing from the node's last report.
        if not 0 < claim.meta.created_ns < since_ns:
            continue
        for volume in sorted(volumes.intersection(claim.volumes)):
            restore = _find_restore(state, claim, volume, since_ns)
            reason = _explain_wait(state, claim, volume, restore)
            if reason or restore:
                yield AwaitedDump(claim=claim, reason=reason, restore=restore)


def _find_restore(state: State, claim: Claim, volume: str, since_ns: int) -> VolumeOperation | None:
    restores = (
        operation
        for operation in state.unfiltered.volume_operations.by(volume=volume)
        if operation.kind is VolumeOperationKind.RESTORE
        and claim.id in operation.claim_ids
        and (operation.is_active or operation.sequence >= since_ns)
    )
    return max(restores, key=lambda operation: operation.sequence, default=None)


def _explain_wait(state: State, claim: Claim, volume: str, restore: VolumeOperation | None) -> str:
    if restore is not None and restore.is_active:
        return f"waits for the {restore.title}"
    hostname = get_hostname(state, claim)
    if not is_up(state.nodes.get(claim.node_id)):
        loss, command = f"is on the lost node {hostname}", f"skep node recover {hostname}"
    elif has_volume(state, claim.node_id, volume) is False:
        loss, command = f"is missing on {hostname}", f"skep volume restore {volume}"
    else:
        return ""
    return f"the volume {volume} {loss}: run `{command}` while the deploy waits"


def _list_claims(state: State, service: Service) -> list[Claim]:
    consumer = get_service_consumer(state, service)
    slots = list_slots(state, consumer) if consumer else []
    return [claim for slot in slots for claim in list_consumer_claims(state, slot)]
