"""A restore goes before the other users of its repository."""

import pytest

from manager.data.backups.start import back_up_volumes
from manager.data.operations.core.machine import start_operation
from manager.data.repositories.core.access import load_repository
from manager.data.repositories.core.queue import explain_wait
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.data.backups import BackupRequest
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from tests.unit.manager.orchestrator.claims.world import app, volume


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


def test_restore_cancels_the_hung_backup_of_its_volume(world):
    home = world.run(app("db", volume("shop_pg")))
    world.back_up("shop_pg")
    world.nodes.step_s = 3600
    (backup,) = world.call(back_up_volumes(world.env, BackupRequest(Volumes=["shop_pg"])))
    world.wait(1)
    world.nodes.step_s = 0

    plan = world.start_restore("shop_pg", "alice", Replace=True)
    world.finish(plan)

    assert plan.Warnings == ["this cancels the backup of shop_pg"]
    assert world.view.volume_operations.require(backup.ID).message == "it was cancelled"
    assert world.read(home)["shop_pg"] == "backup"
