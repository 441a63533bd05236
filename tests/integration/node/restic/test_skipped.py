"""restic exits with 0 after leaving things out, and Skep notices."""

import json
import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from agent.data.restic.client import Restic
from agent.data.restic.core.failures import PartialListing, ResticFailed
from engine.adapters.mounts import detach
from skep.api.errors import Conflict
from skep.api.types.data import volume_steps as steps
from skep.process import linux

pytestmark = pytest.mark.usefixtures("restic_version")


def damage(node, snapshot_id):
    path = node.folder / "snapshots" / snapshot_id
    path.write_bytes(path.read_bytes()[::-1])
    shutil.rmtree(node.env.data_root / "restic/cache")
    return path


@contextmanager
def immutable(folder):
    subprocess.run(["chattr", "-R", "+i", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["chattr", "-R", "-i", folder], check=True)


async def test_unreadable_receipt_blocks_deletions_but_no_backup_or_named_restore(node):
    await node.create_repository()
    tuesday = await node.back_up()
    (receipt,) = {*node.list_files("snapshots")} - {tuesday.ID}
    path = damage(node, receipt)
    prune = {"IDs": [], "Prune": True, "WriterID": "w1"}

    for step, fields in (
        (steps.ListSnapshots, {}),
        (steps.ForgetSnapshots, prune),
        (steps.ListClusterSnapshots, {}),
        (steps.ForgetClusterSnapshots, {"IDs": []}),
    ):
        with pytest.raises(PartialListing, match=receipt[:8]):
            await node.take(step, **fields)
    (node.volume / "day").write_text("wednesday")
    wednesday = await node.back_up()
    restored, _ = await node.fetch(wednesday)

    assert (restored / "day").read_text() == "wednesday"
    assert (await node.take(steps.ListSnapshots, MayBePartial=True)).Snapshots == [wednesday]
    path.unlink()
    await node.take(steps.ForgetSnapshots, **prune, KnownIDs=[tuesday.ID])
    assert tuesday.ID in node.list_files("snapshots")


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_backup_uses_its_parent_and_survives_its_loss(node, is_deleted):
    await node.create_repository()
    first, second = await node.back_up(), await node.back_up()
    assert json.loads(node.run_restic("snapshots", "--json", second.ID))[0]["parent"] == first.ID
    path = damage(node, second.ID)
    if is_deleted:
        path.unlink()
    (node.volume / "file").write_text("row")

    assert (await node.back_up()).SizeBytes == 3


async def test_missing_folder_of_snapshots_does_not_let_a_prune_delete_the_data(node):
    await node.create_repository()
    snapshot = await node.back_up()
    shutil.rmtree(node.folder / "snapshots")

    with pytest.raises(Conflict, match="lists no snapshot"):
        await node.take(steps.ForgetSnapshots, IDs=[], Prune=True, KnownIDs=[snapshot.ID])

    assert [*node.folder.glob("data/*/*")]


async def test_forget_fails_if_it_leaves_a_snapshot(node):
    await node.create_repository()
    snapshot = await node.back_up()
    damage(node, snapshot.ID)
    restic = Restic(node.access, node.env.data_root)
    await restic.open()

    with pytest.raises(ResticFailed, match="restic forget has left files"):
        await restic.forget([snapshot.ID])


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["snapshots", "data"])
async def test_prune_fails_if_the_storage_refuses_to_delete(node, folder):
    await node.create_repository()
    snapshot = await node.back_up()
    # restic 0.14 retries until Skep ends it, and 0.19 has an exit code for a remaining snapshot.
    reasons = "not permitted|unable to remove"

    with immutable(node.folder / folder), pytest.raises(ResticFailed, match=reasons):
        await node.take(steps.ForgetSnapshots, IDs=[snapshot.ID], Prune=True)


async def test_restore_warns_of_attributes_that_the_file_system_has_refused(node):
    (node.volume / "file").touch()
    os.setxattr(node.volume / "file", "user.note", b"1")
    await node.create_repository()
    snapshot = await node.back_up()
    linux.mount("ramfs", root := node.volume.parent.parent, "ramfs", 0, None)
    try:
        _, (warning,) = await node.fetch(snapshot)
    finally:
        detach(root)

    assert warning.startswith("the files have 0 extended attributes and ACLs, but had 1")
