"""Start the restore of a volume and its set."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.restores.core.plan import check_request, plan_restore
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.snapshots import find_repository, read_snapshots
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.queries.compatibility import is_change_disabled
from manager.tunnel.tunnels import OpenStream
from skep.api.behavior_changes.v0_5_data import PARTIAL_RESTORES
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.data.restores import RestorePlan, VolumeRestoreRequest
from skep.process.times import to_api_time


async def restore_volume(
    env: ClusterEnv, open_stream: OpenStream, request: VolumeRestoreRequest, age_ns: int = 0
) -> RestorePlan:
    """Choose a volume's data and its node, and start the restore unless it is a dry run.

    age_ns:  sets `At` by the cluster's time, since other machines' clocks may be wrong.
    Errors:  InvalidArgument, NotFound, Conflict, PermissionDenied.
    """
    if age_ns < 0:
        raise InvalidArgument("the age of a snapshot cannot be negative")
    if age_ns:
        request = replace(request, At=to_api_time(max(env.store.now_ns() - age_ns, 1)))
    check_request(request)
    snapshots: list[StoredSnapshot] = []
    problems: list[str] = []
    if not request.Copy:
        view = await env.store.read_current()
        repository = find_repository(view, env.rights, request.Volume, request.Repository)
        snapshots = await read_snapshots(
            env, open_stream, repository, request.Volume, "export", problems
        )
        if problems and not (request.Snapshot or is_change_disabled(view, PARTIAL_RESTORES)):
            raise Conflict(
                f"{problems[0]}. To restore a readable snapshot, name it with --snapshot"
            )
    operation_id = new_object_id()

    def change(tx: Transaction) -> RestorePlan:
        plan = plan_restore(tx, env.rights, request, snapshots, operation_id)
        return replace(plan, Warnings=[*problems, *plan.Warnings])

    if request.DryRun:
        return replace(await env.store.dry_run(change), OperationID="")
    return await env.store.update(change)
