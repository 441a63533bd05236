"""The driver of a kind of operation, and the running operation that it works with."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from msgspec.structs import replace

from manager.data.operations.steps import StepFailed, run_step
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_release import has_engine_0_5
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.behavior_changes.v0_5_data import LISTINGS_OF_OLD_NODES
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import (
    ForgetClusterSnapshots,
    ForgetSnapshots,
    StepEvent,
    VolumeStep,
)
from skep.process.clock import Clock

T = TypeVar("T")

OperationChange = Callable[[Transaction, VolumeOperation], VolumeOperation]
"""Returns the operation to store. It may also write other objects, in the same transaction."""

_POLL_INTERVAL_S: Final = 0.05


class Cancelled(Conflict):
    """A user has cancelled the operation."""

    def __init__(self) -> None:
        super().__init__("it was cancelled")


class OperationRun:
    """An operation in one term of the leader.

    progress:  the last report of the step that runs; it is not stored.
    turns:     the ids of the operations that may use their repositories; all runs share this set.
    """

    def __init__(
        self,
        operation_id: str,
        store: ReplicatedStore,
        clock: Clock,
        open_stream: OpenStream,
        turns: set[str],
    ) -> None:
        self.id = operation_id
        self.store = store
        self.clock = clock
        self.open_stream = open_stream
        self.turns = turns
        self.progress = StepEvent()

    @property
    def operation(self) -> VolumeOperation:
        """The stored operation."""
        return self.view().volume_operations.require(self.id)

    def view(self) -> View:
        """Return the current state of the cluster."""
        return self.store.view()

    async def step(
        self, node_id: str, step: VolumeStep, result_type: type[T], *, keeps_output: bool = True
    ) -> T:
        """Run a step on a node. Errors: StepFailed, Unavailable."""
        if (node := self.view().nodes.get(node_id)) is None:
            raise StepFailed("its node was removed from the swarm")
        is_risky = isinstance(
            step, ForgetSnapshots | ForgetClusterSnapshots
        ) and not has_engine_0_5(node)
        if is_risky and not is_change_disabled(self.view(), LISTINGS_OF_OLD_NODES):
            raise StepFailed(
                f"{node.display_name} runs a release before 0.5.0, which may delete intact "
                "snapshots if it cannot read another one: upgrade it"
            )
        try:
            return await run_step(
                self.open_stream, node, step, result_type, self._set_progress, self.view().version
            )
        except StepFailed as error:
            if error.output and keeps_output:
                await self.keep_output(error.output)
            raise
        finally:
            self.progress = StepEvent()

    async def update(self, change: OperationChange) -> VolumeOperation:
        """Change the stored operation, and return it. Errors: Cancelled, Unavailable."""

        def apply(tx: Transaction) -> None:
            old = tx.volume_operations.require(self.id)
            new = change(tx, old)
            if old.is_cancelled and old.is_active and _commits_to_more(old, new):
                raise Cancelled
            if new != old:
                tx.volume_operations.update(new)

        await self.store.update(apply)
        return self.operation

    async def report(self, message: str) -> None:
        """Store what the operation does now."""
        if message != self.operation.message:
            await self.update(lambda _, operation: replace(operation, message=message))

    async def add_note(self, note: str) -> None:
        """Store a note for the user, once."""
        await self.update(lambda _, o: replace(o, notes=[*dict.fromkeys([*o.notes, note])]))

    async def keep_output(self, lines: list[str]) -> None:
        """Store the last lines of a failed command, for the users who may read logs."""
        await self.update(lambda _, operation: replace(operation, output=lines))

    async def wait_while(
        self, explain: Callable[[View], str], timeout_s: float, interval_s: float = _POLL_INTERVAL_S
    ) -> None:
        """Wait until `explain` returns "", and report its reasons. Errors: Conflict at the end."""
        deadline_s = self.clock.now_s() + timeout_s
        while reason := explain(self.view()):
            if self.clock.now_s() >= deadline_s:
                raise Conflict(f"gave up after {timeout_s / 60:g} minutes: {reason}")
            await self.report(reason)
            await self.clock.sleep(interval_s)

    def _set_progress(self, event: StepEvent) -> None:
        self.progress = event


def _commits_to_more(old: VolumeOperation, new: VolumeOperation) -> bool:
    """Return whether a change takes an operation further, which a cancelled one must not go."""
    return new.is_active and (new.phase, new.is_irreversible) != (old.phase, old.is_irreversible)


class Driver:
    """The work of one kind of operation. A new leader calls `prepare` or `finish` again.

    They raise Unavailable to be called again, and any other SkepError to fail the operation.
    """

    async def prepare(self, run: OperationRun) -> None:
        """Do all that is possible while the tasks run."""

    def on_stop(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Add to the transaction that follows `prepare`, before it stops the tasks."""
        return operation

    async def finish(self, run: OperationRun) -> None:
        """Do the rest, while the tasks of the operation's claims are stopped."""

    def on_switch(self, tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
        """Add to the transaction that follows `finish`, before it moves the operation's claims."""
        return operation

    async def confirm_start(self, run: OperationRun) -> None:
        """Bring the view up to date once the tasks seem to run. They are then judged again."""

    def on_failed_start(
        self, tx: Transaction, operation: VolumeOperation, cause: str
    ) -> VolumeOperation:
        """Begin a rollback if the tasks do not start after the switch, or else add advice."""
        return operation

    def describe_result(self, view: View, operation: VolumeOperation) -> str:
        """Return what the operation has done, once it is past `on_switch`."""
        return operation.message

    def on_end(self, tx: Transaction, operation: VolumeOperation) -> None:
        """Add to the transaction that completes or fails the operation, which has its result."""
