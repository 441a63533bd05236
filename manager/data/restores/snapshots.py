"""List the snapshots of repositories, as far as a user may see them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from manager.data.backups.core.retention import is_in_future
from manager.data.core.locations import UnknownVolume, locate_data, may_list
from manager.data.operations.steps import run_step
from manager.data.repositories.core.access import (
    Repository,
    find_named_repository,
    find_settings_repository,
    get_swarm_repository_name,
    load_repository,
)
from manager.data.repositories.core.nodes import choose_repository_node
from manager.data.restores.core.order import mark_postdated
from manager.data.restores.core.snapshots import (
    StoredSnapshot,
    describe_snapshot,
    link_sets,
    mark_origins,
    select_permitted,
)
from manager.orchestrator.claims.core.consumers import State
from manager.routing.env import ClusterEnv
from manager.scheduler.core.scopes import may_run_on
from manager.services.core.backup_settings import find_backup_settings, list_backup_settings
from manager.state.objects.node import Node
from manager.state.queries.data_owners import get_scope_id
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.scopes import find_stack_scope
from manager.tunnel.tunnels import OpenStream
from skep.api.access.operation import Action
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.types.data.restores import LIST_TIMEOUT_S, SnapshotList
from skep.api.types.data.volume_steps import SNAPSHOT_LISTING, ListSnapshots, PartialSnapshots
from skep.process.printable import sanitize_line


def find_repository(
    state: State, rights: Rights | Unrestricted, volume: str, named: str, owner: str | None = None
) -> Repository:
    """Return the named repository, or else the one of a volume's backups.

    owner:  the volume's stack; by default that of the user's volume of this name.
    Errors:  NotFound, InvalidArgument, PermissionDenied.
    """
    state = state.unfiltered
    owner = _find_owner(state, rights, volume) if owner is None else owner
    settings = find_backup_settings(state, volume, owner)
    owner = settings.owner or owner
    is_own = rights is UNRESTRICTED or rights.allows("list", "volume", owner)
    if named or not is_own:
        return find_named_repository(state, rights, named, owner if is_own else "")
    return find_settings_repository(state, settings)


async def read_snapshots(
    env: ClusterEnv,
    open_stream: OpenStream,
    repository: Repository,
    volume: str,
    action: Action,
    problems: list[str] | None = None,
    *,
    has_others: bool = False,
) -> list[StoredSnapshot]:
    """Return the snapshots of one volume or of all, on which the user has a right.

    problems:  accept a partial listing, and append a message about it here.
    has_others:  return all volumes' snapshots; `volume` then only chooses the node.
    Errors:  Conflict, with the reason why the repository cannot be read.
    """
    view = env.store.view().unfiltered
    step = ListSnapshots(Repository=repository.access, MayBePartial=problems is not None)
    try:
        async with asyncio.timeout(LIST_TIMEOUT_S):
            node = _choose_node(view, env.rights, repository, volume)
            snapshots = await run_step(open_stream, node, step, SNAPSHOT_LISTING)
    except (Conflict, Unavailable, TimeoutError) as error:
        reason = str(error) or f"it has not answered within {LIST_TIMEOUT_S:g} s"
        raise Conflict(f"cannot read the repository {repository.secret}: {reason}") from error
    if isinstance(snapshots, PartialSnapshots):
        problem = f"the repository {repository.secret}: {sanitize_line(snapshots.Problem, 2000)}"
        if problems is None:
            raise Conflict(problem)
        problems.append(problem)
        snapshots = snapshots.Snapshots
    old_node = "" if has_engine_0_5(node) else node.display_name
    now_ns = env.store.now_ns()
    stored = [
        StoredSnapshot(
            s,
            repository.secret,
            repository.owner,
            old_node=old_node,
            is_in_future=is_in_future(s, now_ns),
        )
        for s in snapshots
        if s.Volume
    ]
    permitted = mark_origins(view, select_permitted(view, env.rights, action, stored))
    return link_sets(mark_postdated(view, permitted), "" if has_others else volume)


async def list_snapshots(
    env: ClusterEnv, open_stream: OpenStream, volume: str, named: str
) -> SnapshotList:
    """List a volume's snapshots, or those in all repositories that the user's volumes use.

    Errors:  NotFound, InvalidArgument, PermissionDenied.
    """
    view, failures = env.store.view().unfiltered, list[str]()
    if volume:
        repositories = [find_repository(view, env.rights, volume, named)]
    elif named:
        repositories = [find_named_repository(view, env.rights, named)]
    else:
        repositories = load_used_repositories(view, env.rights, failures)

    async def read(repository: Repository) -> list[StoredSnapshot]:
        try:
            return await read_snapshots(env, open_stream, repository, volume, "list", failures)
        except Conflict as error:
            failures.append(error.message)
            return []

    snapshots = [s for found in await asyncio.gather(*map(read, repositories)) for s in found]
    if volume and not (snapshots or failures or _is_known(env.store.view(), volume)):
        raise NotFound(
            f"volume {volume} not found on any node, or in the repository {repositories[0].secret}"
        )
    snapshots.sort(key=lambda stored: stored.time_ns)
    now_ns = env.store.now_ns()
    return SnapshotList(
        Snapshots=[describe_snapshot(view, stored, now_ns) for stored in snapshots],
        Failures=sorted(failures),
    )


def _find_owner(state: State, rights: Rights | Unrestricted, volume: str) -> str:
    """Return the stack of the user's volume of a name, which may be gone or not yet created."""
    with suppress(UnknownVolume, Conflict):
        return locate_data(state, volume, rights).owner
    owners = [other.owner for other in list_backup_settings(state) if other.name == volume]
    owners += [record.owner for record in state.volume_backups.by(volume=volume)]
    own = (o for o in owners if rights is UNRESTRICTED or rights.allows("list", "volume", o))
    return next(own, "")


def _is_known(state: State, volume: str) -> bool:
    return bool(state.node_volumes.by(volume=volume) or state.claims.by(source=volume))


def load_used_repositories(
    state: State, rights: Rights | Unrestricted, failures: list[str], more: Iterable[str] = ()
) -> list[Repository]:
    """Return the swarm's repository, the repositories of the user's last backups, and `more`."""
    names = {get_swarm_repository_name(state), *more} - {""}
    names |= {
        record.last_good.repository
        for record in state.volume_backups
        if record.last_good
        and record.volume
        and (
            rights is UNRESTRICTED
            or rights.allows_in_scope(
                "list", "volume", record.former_scope_id or get_scope_id(state, record.owner)
            )
        )
    }
    if not names:
        raise InvalidArgument(
            "no volume has been backed up, and the swarm has no repository: name a repository's "
            "secret with --repository"
        )
    by_address: dict[str, Repository] = {}
    for name in sorted(names):
        try:
            repository = load_repository(state, name)
        except SkepError as error:
            failures.append(error.message)
        else:
            by_address.setdefault(repository.address_digest, repository)
    return [*by_address.values()]


def _choose_node(
    state: State, rights: Rights | Unrestricted, repository: Repository, volume: str
) -> Node:
    """Prefer the volume's home for a folder, which may be on that node alone."""
    scope = find_stack_scope(state, repository.owner)
    for claim in state.claims.by(source=volume) if repository.is_folder else ():
        home = state.nodes.get(claim.node_id) if may_list(rights, claim.owner) else None
        if home and is_schedulable(home) and (scope is None or may_run_on(scope, home)):
            return home
    return choose_repository_node(state, repository)
