"""The steps of a data copy: a dump and its load, or live passes of rsync; then the install."""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn, TypeVar

from msgspec.structs import replace

from manager.data.operations.core.machine import build_kept_name
from manager.data.operations.driver import Cancelled, Driver, OperationRun
from manager.data.operations.steps import StepFailed
from manager.data.restores.core.progress import get_restore
from manager.data.restores.load import load_dump
from manager.data.stack_copies.core.source import build_dump, get_origin, locate_source
from manager.data.stack_copies.core.waits import (
    explain_busy_source,
    explain_late_install,
    explain_wait,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import source_claim_id
from manager.state.objects.node import Node
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.data_copies import map_awaited_copies
from manager.state.queries.node_status import get_node_name
from manager.state.queries.peer_address import get_peer_address
from manager.state.queries.scopes import find_stack_scope
from skep.api.errors import Conflict, SkepError
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.data.volume_steps import (
    CheckInstall,
    CopyResult,
    CopyVolumes,
    CreateStaging,
    DiscardStaging,
    InstallVolume,
    KeptCopy,
    OfferVolumes,
    StageDump,
    StepDone,
    VolumeDefinition,
    VolumeOffer,
    build_staging_name,
)
from skep.process.tasks import wait_first

T = TypeVar("T")

_MAX_PASSES: Final = 10
_MAX_READS: Final = 5
_POLL_INTERVAL_S: Final = 0.2
_WAIT_TIMEOUT_S: Final = 48 * 3600.0


class _Interrupted(Exception):
    """A read has ended, because the source has begun work that goes first."""


class DataCopyDriver(Driver):
    """Creates the volumes of an operation on its target node, from another stack's."""

    async def prepare(self, run: OperationRun) -> None:
        """Fill the staging volumes, and check that no volume has one of the new names."""
        origin, names = get_origin(run.operation), run.operation.volumes
        if not origin.time_ns:
            time_ns = await _fetch(run)
            await run.update(lambda _, o: replace(o, origin=replace(origin, time_ns=time_ns)))
        for index in range(len(names)) if origin.is_dump else ():
            dump_volume = build_staging_name(run.id, len(names))
            await load_dump(run, index, dump_volume, run.operation.owner, lambda task, _: task)
        for index, name in enumerate(names):
            source = build_staging_name(run.id, index)
            step = CheckInstall(OperationID=run.id, Source=source, Name=name)
            await run.step(run.operation.target_node_id, step, StepDone)
        await run.wait_while(lambda v: explain_late_install(v, run.operation), _WAIT_TIMEOUT_S)

    def on_stop(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Commit to the install, unless the deploy has ended, and another may have the claims."""
        if operation.id not in map_awaited_copies(tx, operation.owner):
            raise Cancelled
        return replace(operation, is_irreversible=True)

    async def finish(self, run: OperationRun) -> None:
        """Give the staging volumes their names."""
        operation, node_id = run.operation, run.operation.target_node_id
        for index, volume in enumerate(get_restore(operation).volumes):
            step = InstallVolume(
                Source=build_staging_name(run.id, index),
                Volume=VolumeDefinition(Name=volume.name, Owner=volume.owner, Labels=volume.labels),
                Sequence=operation.sequence,
                KeptName=build_kept_name(operation, volume.name, node_id),
            )
            await run.step(node_id, step, KeptCopy)

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Bind the claims to the copies."""
        _bind_claims(tx, operation)
        return operation

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Bind the claims after an install with an unknown outcome too, so that they guard it."""
        if operation.is_irreversible:
            _bind_claims(tx, operation)

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Name the source and the home."""
        sources = ", ".join(get_origin(operation).volumes)
        return f"copied {sources} to {get_node_name(view, operation.target_node_id)}"


async def _fetch(run: OperationRun) -> int:
    """Bring the source's data to the target node, and return when its read began."""
    origin, explain = get_origin(run.operation), partial(explain_wait, operation=run.operation)
    for _ in range(_MAX_READS):
        await run.wait_while(explain, _WAIT_TIMEOUT_S, _POLL_INTERVAL_S)
        time_ns = run.store.now_ns()
        with suppress(_Interrupted):
            await (_fetch_dump(run) if origin.is_dump else _give_way(run, _fetch_files(run)))
            return time_ns
    raise Conflict(
        f"a backup, migration, move or restore of {origin.stack} has interrupted it {_MAX_READS} "
        "times: deploy again later"
    )


async def _give_way(run: OperationRun, read: Awaitable[T]) -> T:
    """Await a read of the source, unless that becomes busy. Errors: _Interrupted, Conflict."""

    def check() -> None:
        if explain_busy_source(run.view(), run.operation):
            raise _Interrupted

    async def watch() -> NoReturn:
        while True:
            check()
            await run.clock.sleep(_POLL_INTERVAL_S)

    try:
        result = await wait_first(read, watch())
    except SkepError:
        check()  # a move or a restore may have stopped the dump's task
        raise
    check()
    return result


async def _fetch_dump(run: OperationRun) -> None:
    origin = get_origin(run.operation)
    source = locate_source(run.view(), origin.stack, origin.volumes[0])
    step = build_dump(run.view(), run.operation, source)
    node, name = source.node, build_staging_name(run.id, step.Index)
    is_local = node.id == run.operation.target_node_id
    if not is_local and Cleanup(node_id=node.id) in run.operation.cleanups:
        # A retry first fetches an empty volume, or a closed port would cause dump after dump.
        empty = CreateStaging(OperationID=run.id, Index=step.Index, Owner=step.Owner)
        await run.step(node.id, empty, StepDone)
        await _run_pass(run, node, [name], step.Index)
    await run.update(partial(_begin_read, node, f"dumping {source.name}"))
    await _give_way(run, _run_dump(run, node, step))
    if is_local:
        # This syncs the dump, as a pass does. A load may accept one that a power cut has truncated.
        sync = CheckInstall(OperationID=run.id, Source=name, Name=run.operation.volumes[0])
        await run.step(node.id, sync, StepDone)
        return
    await run.report("fetching the dump")
    await _run_pass(run, node, [name], step.Index)
    with suppress(SkepError):  # the operation's cleanup repeats it, but only after the load
        await run.step(node.id, DiscardStaging(OperationID=run.id), StepDone)


async def _run_dump(run: OperationRun, node: Node, step: StageDump) -> None:
    """Stage a dump. Its errors may quote credentials, which the right to copy does not cover."""
    view, source = run.view(), get_origin(run.operation).stack
    is_same_scope = find_stack_scope(view, source) == find_stack_scope(view, run.operation.owner)
    try:
        await run.step(node.id, step, StepDone, keeps_output=is_same_scope)
    except StepFailed as error:
        if is_same_scope or not error.output:
            raise
        raise StepFailed(
            f"{error.message}; its output is not kept, since {source} is outside this stack's "
            f"scope: ask the owners of {source} to check the dump"
        ) from error


async def _fetch_files(run: OperationRun) -> None:
    """Copy until nothing changes during a pass, unless the files are independent."""
    origin = get_origin(run.operation)
    sources = [locate_source(run.view(), origin.stack, name) for name in origin.volumes]
    names, node = [source.name for source in sources], sources[0].node
    subject = ", ".join(names)
    if any(source.node.id != node.id for source in sources):
        raise Conflict(f"{subject} are no longer on one node: deploy again")
    await run.update(partial(_begin_read, node, f"copying {subject}"))
    for _ in range(_MAX_PASSES):
        result = await _run_pass(run, node, names, detects_changes=not origin.is_shared)
        if origin.is_shared or result.IsUnchanged:
            return
    raise Conflict(
        f"files of {subject} have changed during each of {_MAX_PASSES} passes: in {origin.stack}, "
        f"declare a database with {DATABASE}, or mark the files as independent with "
        f"{VOLUME_USE}=shared"
    )


async def _run_pass(
    run: OperationRun,
    node: Node,
    names: list[str],
    first_index: int = 0,
    *,
    detects_changes: bool = False,
) -> CopyResult:
    target_id, owner = run.operation.target_node_id, run.operation.owner
    request = OfferVolumes(OperationID=run.id, Volumes=names, PeerNodeID=target_id, StaysInUse=True)
    offer = await run.step(node.id, request, VolumeOffer)
    step = CopyVolumes(
        OperationID=run.id,
        Offer=replace(offer, Volumes=[VolumeDefinition(Name=name, Owner=owner) for name in names]),
        PeerHost=get_peer_address(run.view(), node),
        PeerName=node.display_name,
        IsRenamed=True,
        FirstIndex=first_index,
        DetectsChanges=detects_changes,
    )
    return await run.step(target_id, step, CopyResult)


def _begin_read(
    node: Node, message: str, _tx: Transaction, operation: VolumeOperation
) -> VolumeOperation:
    """Record that a node gets an offer or a dump. As the source node, it would lose its volumes."""
    cleanups = [*dict.fromkeys([*operation.cleanups, Cleanup(node_id=node.id)])]
    return replace(operation, cleanups=cleanups, message=message)


def _bind_claims(tx: Transaction, operation: VolumeOperation) -> None:
    for name in operation.volumes:
        claim = tx.claims.get(source_claim_id(operation.owner, name))
        if claim is not None and claim.data_copy is not None and claim.is_unfilled:
            copy = replace(claim.data_copy, time_ns=get_origin(operation).time_ns)
            tx.claims.update(replace(claim, volumes=[name], reserved=[], data_copy=copy))
