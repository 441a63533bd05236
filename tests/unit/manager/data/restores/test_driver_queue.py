"""A restore goes before the other users of its repository."""

import pytest

from manager.data.operations.core.machine import start_operation
from manager.data.repositories.core.access import load_repository
from manager.data.repositories.core.queue import explain_wait
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.volume_operations import VolumeOperationKind as Kind


@pytest.mark.parametrize(
    ("earlier", "has_begun", "waiting"),
    [
        (Kind.BACKUP, True, []),
        (Kind.CHECK, True, []),
        (Kind.CHECK, False, [Kind.CHECK]),
        (Kind.PRUNE, False, [Kind.PRUNE]),
        (Kind.PRUNE, True, [Kind.RESTORE]),
    ],
)
def test_restore_waits_only_for_a_prune_that_has_begun(world, earlier, has_begun, waiting) -> None:
    def list_waiting(tx):
        repository, turns = load_repository(tx, "backups"), {earlier.value} if has_begun else set()
        operations = [
            start_operation(tx, VolumeOperation(id=kind.value, kind=kind, repository="backups"))
            for kind in (earlier, Kind.RESTORE)
        ]
        queued = (operation for operation in operations if operation.id not in turns)
        return [o.kind for o in queued if explain_wait(tx, o, repository, turns)]

    assert world.call(world.env.store.update(list_waiting)) == waiting
