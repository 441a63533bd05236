"""The copy of a manager's files that outlasts a leave."""

import errno
from pathlib import Path

import pytest

from agent.swarm.adapters.node_file import DiskNodeFile
from skep.api.errors import InvalidArgument

FILES = {"node.json": b"{}", "raft.db": b"log", "raft.db-wal": b"", "certificates/node.key": b"k"}


@pytest.fixture
def file(tmp_path):
    (tmp_path / "swarm/certificates").mkdir(parents=True)
    for name, content in (FILES | {"tasks.db": b"tasks"}).items():
        (tmp_path / "swarm" / name).write_bytes(content)
    return DiskNodeFile(tmp_path / "swarm")


def read_files(folder):
    return {str(p.relative_to(folder)): p.read_bytes() for p in folder.rglob("*") if p.is_file()}


def list_backups(file):
    return sorted(file.directory.parent.glob("swarm-backups/*"))


def refuse_link(*_arguments):
    raise OSError(errno.EXDEV, "another mount")


@pytest.mark.parametrize("is_own_mount", [False, True])
async def test_backup_restores_the_files_and_stays_unchanged(file, monkeypatch, is_own_mount):
    if is_own_mount:
        monkeypatch.setattr(Path, "hardlink_to", refuse_link)
    await file.back_up()
    await file.clear()
    [backup] = list_backups(file)

    await file.check_backup(backup)
    await file.restore_backup(backup)

    assert read_files(file.directory) == FILES
    (file.directory / "raft.db").write_bytes(b"later")
    assert read_files(backup) == FILES


async def test_new_swarm_keeps_the_state_that_it_replaces(file):
    await file.clear_leftovers()

    assert [read_files(backup) for backup in list_backups(file)] == [FILES]


async def test_worker_keeps_nothing(file):
    await file.clear_manager()

    await file.back_up()

    assert list_backups(file) == []


async def test_other_folders_are_refused(file, tmp_path):
    for folder in (tmp_path, tmp_path / "missing", file.directory):
        with pytest.raises(InvalidArgument, match="is not a manager's backup"):
            await file.check_backup(folder)
