"""Open an operation's repository: wait for its turn, and create it on its first use."""

from __future__ import annotations

from typing import Final

from manager.data.operations.driver import OperationRun
from manager.data.repositories.core.access import Repository, load_repository
from manager.data.repositories.core.queue import explain_wait
from manager.data.repositories.core.records import (
    ensure_writer_id,
    get_writer_id,
    remember_repository,
)
from manager.state.core.transaction import Transaction
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.types.data.volume_steps import OpenRepository, RepositoryInfo

_QUEUE_TIMEOUT_S: Final = 24 * 3600.0
_QUEUE_POLL_S: Final = 0.25


async def wait_for_turn(run: OperationRun, name: str) -> Repository:
    """Return the repository in a secret, once no other operation keeps it from this one.

    The scope was checked when the operation started.
    Errors:  NotFound, InvalidArgument; Conflict after a day.
    """
    deadline_s = run.clock.now_s() + _QUEUE_TIMEOUT_S
    run.turns.discard(run.id)
    while True:
        repository = load_repository(run.view(), name)
        if not (reason := explain_wait(run.view(), run.operation, repository, run.turns)):
            run.turns.add(run.id)
            return repository
        if run.clock.now_s() >= deadline_s:
            raise Conflict(f"gave up after a day: it still {reason}")
        await run.report(reason)
        await run.clock.sleep(_QUEUE_POLL_S)


async def open_repository(
    run: OperationRun, repository: Repository, node_id: str, *, may_create: bool = False
) -> Repository:
    """Return the result of `wait_for_turn` with its id; a node reads or creates an unknown one.

    Errors:  StepFailed, Unavailable.
    """
    if repository.record is not None and get_writer_id(run.view()):
        return repository
    await run.report(f"opening the repository {repository.secret}")
    step = OpenRepository(
        Repository=repository.access, MayCreate=may_create and repository.record is None
    )
    info, writer_id = await run.step(node_id, step, RepositoryInfo), new_object_id()

    def change(tx: Transaction) -> None:
        ensure_writer_id(tx, writer_id)
        remember_repository(tx, repository, info.ID, node_id)

    await run.store.update(change)
    # The secret may have got another address in the meantime, which needs its own turn.
    opened = await wait_for_turn(run, repository.secret)
    return await open_repository(run, opened, node_id, may_create=may_create)


async def warn_of_failed_check(run: OperationRun, repository: Repository) -> None:
    """Warn a backup's user: restic does not upload data again that a damaged pack should have."""
    failure = repository.record.check.failure if repository.record else None
    if failure is not None and not failure.is_cancelled:
        await run.add_note(
            f"warning: the last check of {repository.secret} has failed, and this backup may reuse "
            'damaged data: see "Repair damaged data" in docs/reference/backups.md'
        )
