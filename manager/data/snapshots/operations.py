"""Hand over or delete the snapshots that an administrator selects."""

from __future__ import annotations

from manager.data.operations.queries import render_operation
from manager.data.repositories.core.access import find_named_repository
from manager.data.restores.core.plan import check_volume_name
from manager.data.restores.core.snapshots import StoredSnapshot, describe_snapshot
from manager.data.restores.snapshots import load_used_repositories, read_snapshots
from manager.data.snapshots.core.changes import (
    hand_over,
    resolve_scope_id,
    select_snapshots,
    select_with_sets,
    start_forgetting,
)
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.queries.data_owners import find_snapshot_scope
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.data.restores import SelectedSnapshots, SnapshotSelection


async def hand_over_snapshots(
    env: ClusterEnv, open_stream: OpenStream, selection: SnapshotSelection, scope: str
) -> SelectedSnapshots:
    """Give another scope's snapshots to `scope`. Errors: InvalidArgument, NotFound, Conflict."""
    snapshots = await _read_candidates(env, open_stream, selection)

    def change(tx: Transaction) -> SelectedSnapshots:
        scope_id = resolve_scope_id(tx, scope)
        others = [s for s in snapshots if find_snapshot_scope(tx, s.snapshot) != scope_id]
        selected = select_with_sets(tx, selection, others)
        listed = [describe_snapshot(tx, stored, tx.now_ns) for stored in selected]
        hand_over(tx, selected, scope_id)
        return SelectedSnapshots(Snapshots=listed)

    return await (env.store.dry_run if selection.DryRun else env.store.update)(change)


async def forget_snapshots(
    env: ClusterEnv, open_stream: OpenStream, selection: SnapshotSelection
) -> SelectedSnapshots:
    """Start deleting snapshots. Errors: InvalidArgument, NotFound, Conflict."""
    snapshots = await _read_candidates(env, open_stream, selection)

    def change(tx: Transaction) -> SelectedSnapshots:
        selected = select_snapshots(tx, selection, snapshots)
        prunes = start_forgetting(tx, selected, new_object_id)
        return SelectedSnapshots(
            Snapshots=[describe_snapshot(tx, stored, tx.now_ns) for stored in selected],
            Operations=[] if selection.DryRun else [render_operation(tx, p) for p in prunes],
        )

    return await (env.store.dry_run if selection.DryRun else env.store.update)(change)


async def _read_candidates(
    env: ClusterEnv, open_stream: OpenStream, selection: SnapshotSelection
) -> list[StoredSnapshot]:
    """Read the named repository, or all that the cluster knows. An unreadable one is an error."""
    if selection.Volume:
        check_volume_name(selection.Volume)
    elif not selection.Stack:
        raise InvalidArgument("name a volume, or a stack with --stack")
    view, failures = await env.store.read_current(), list[str]()
    if selection.Repository:
        repositories = [find_named_repository(view, env.rights, selection.Repository)]
    else:
        # No last backup names a volume's former repository, or that of a failed deletion.
        known = [record.secret for record in view.backup_repositories]
        repositories = load_used_repositories(view, env.rights, failures, known)
    snapshots: list[StoredSnapshot] = []
    for repository in repositories:
        try:
            snapshots += await read_snapshots(
                env, open_stream, repository, selection.Volume, "delete", has_others=True
            )
        except Conflict as error:
            failures.append(error.message)
    if failures:
        advice = "" if selection.Repository else "; or name one repository with --repository"
        raise Conflict(failures[0] + advice)
    return snapshots
