"""Discard an operation's staging volumes, and retire the copies that it has outdated."""

from __future__ import annotations

from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from manager.data.core.copies import CopyKind, may_have_own_writes
from manager.data.operations.core.machine import build_kept_name
from manager.data.operations.driver import OperationRun
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.errors import SkepError
from skep.api.types.data.volume_steps import DiscardStaging, KeptCopy, RetireVolume, StepDone
from skep.api.types.nodes import NodeState
from skep.process.backoff import Backoff

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=1.0, max_s=60.0)


async def finish_cleanups(run: OperationRun) -> None:
    """Do an ended operation's cleanups, each as soon as its node is ready."""
    failures = 0
    while True:
        failures = 0 if await try_cleanups(run) else failures + 1
        operation = run.view().volume_operations.get(run.id)
        if operation is None or not operation.cleanups:
            return
        await run.clock.sleep(_BACKOFF.delay_s(failures))


async def try_cleanups(run: OperationRun) -> bool:
    """Try the cleanups of the nodes that are ready; return whether all of those have worked."""
    failed_node_ids = set()
    # Staging volumes go first, so that a late install cannot follow the retirement of its volume.
    for cleanup in sorted(run.operation.cleanups, key=lambda cleanup: cleanup.volume):
        node = run.view().nodes.get(cleanup.node_id)
        if node and (node.status.State != NodeState.READY or node.id in failed_node_ids):
            continue
        try:
            note = "" if node is None else await _clean_up(run, cleanup)
            await run.update(partial(_remove_cleanup, cleanup=cleanup, note=note))
        except SkepError as error:
            log.info("volume.cleanup_delayed", operation_id=run.id, reason=error.message)
            failed_node_ids.add(cleanup.node_id)
    return not failed_node_ids


async def _clean_up(run: OperationRun, cleanup: Cleanup) -> str:
    """Do a cleanup, and return a note for the user."""
    operation, node_id, name = run.operation, cleanup.node_id, cleanup.volume
    if not name:
        await run.step(node_id, DiscardStaging(OperationID=run.id), StepDone)
        return ""
    if any(claim.node_id == node_id for claim in run.view().claims.by(source=name)):
        return ""  # the node has become the home again
    kept_name = build_kept_name(operation, name, node_id, is_undo=True)
    step = RetireVolume(Name=name, Sequence=operation.sequence, KeptName=kept_name)
    kept = await run.step(node_id, step, KeptCopy)
    return describe_kept_copy(run.view(), operation, node_id, name, kept.Name)


def describe_kept_copy(
    state: State, operation: VolumeOperation, node_id: str, volume: str, kept_name: str
) -> str:
    """Return the note about a copy that a node keeps; "" if another copy stands for it."""
    subjects = operation.group.subjects if operation.group else []
    if not kept_name or (subjects and volume not in subjects):
        return ""
    is_whole = subjects and not operation.is_clone and not CopyKind.LOST.matches(kept_name)
    keeper = "the group" if is_whole else get_node_name(state, node_id)
    command = (
        f"skep volume prune {kept_name}" if may_have_own_writes(kept_name) else "skep volume prune"
    )
    subject = "the restored data" if CopyKind.FAILED.matches(kept_name) else "its old copy"
    return f"{keeper} keeps {subject} of {volume} as {kept_name}, until `{command}`"


def _remove_cleanup(
    _: Transaction, operation: VolumeOperation, cleanup: Cleanup, note: str
) -> VolumeOperation:
    cleanups = [other for other in operation.cleanups if other != cleanup]
    notes = [*dict.fromkeys(filter(None, [*operation.notes, note]))]
    return replace(operation, cleanups=cleanups, notes=notes)
