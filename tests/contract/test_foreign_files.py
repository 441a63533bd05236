"""Skep neither deletes nor adopts foreign files in its directories.

Another engine's data root has `containers`, `swarm` and `volumes` too.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.swarm.adapters.node_file import DiskNodeFile
from agent.swarm.core.node_state import SavedNodeState
from engine.adapters.trash import Trash
from engine.images.adapters.blobs import FileBlobStore
from engine.runtime.adapters.container_files import DiskContainerFiles
from engine.volumes.adapters.disk import LocalVolumeDisk
from skep.api.errors import Conflict
from skep.api.ids import new_id
from skep.pki.certificate_files import CertificateFiles

SKEP_FILES = (
    "node.json",
    "node.new",
    "keys.json",
    "joining.pem",
    "raft.db",
    "raft.db-mark",
    "raft.db-wal",
    "tasks.db",
    "tasks.db-reserve",
    "certificates/root.crt",
    "certificates/node.key",
    "certificates/.lock",
    "certificates/next/node.crt",
)
DOCKER_FILES = ("certificates/swarm-node.key", "docker-state.json", "raft/snap-v3-encrypted/1.snap")


def _create_files(root: Path, *names: str) -> None:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)


def _list_files(root: Path) -> list[str]:
    return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())


async def test_swarm_leave_removes_all_skep_files(tmp_path: Path) -> None:
    _create_files(tmp_path / "swarm", *SKEP_FILES)

    await DiskNodeFile(tmp_path / "swarm").clear()

    assert os.listdir(tmp_path) == []


async def test_swarm_leave_keeps_docker_files(tmp_path: Path) -> None:
    _create_files(tmp_path, *SKEP_FILES, *DOCKER_FILES)

    await DiskNodeFile(tmp_path).clear()

    assert sorted(DOCKER_FILES) == _list_files(tmp_path)


async def test_swarm_directory_with_docker_files_is_refused(tmp_path: Path) -> None:
    _create_files(tmp_path, *DOCKER_FILES)

    with pytest.raises(Conflict, match=r"not Skep's \(certificates, docker-state.json, raft\)"):
        await DiskNodeFile(tmp_path).clear_leftovers()

    assert sorted(DOCKER_FILES) == _list_files(tmp_path)


async def test_swarm_directory_with_stale_skep_files_is_reused(tmp_path: Path) -> None:
    file = DiskNodeFile(tmp_path / "swarm")
    _create_files(tmp_path / "swarm", *SKEP_FILES)

    await file.clear_leftovers()
    await file.save(SavedNodeState(listen="127.0.0.1:1", advertise="127.0.0.1:1", local=""))

    assert _list_files(tmp_path / "swarm") == ["node.json", "node.json.copy"]


def test_removing_certificates_keeps_foreign_files(tmp_path: Path) -> None:
    _create_files(tmp_path, *SKEP_FILES, *DOCKER_FILES)

    CertificateFiles(tmp_path).remove()

    assert [name for name in _list_files(tmp_path) if name.startswith("certificates")] == [
        "certificates/swarm-node.key"
    ]


async def test_foreign_container_directories_are_not_listed(tmp_path: Path) -> None:
    skep_id, docker_id = new_id(), new_id()
    _create_files(
        tmp_path / "containers" / skep_id,
        "hosts",
        "resolv.conf",
        f"{skep_id}.log",
        f"{skep_id}.log.1.gz",
    )
    _create_files(
        tmp_path / "containers" / docker_id, "hosts", "config.v2.json", f"{docker_id}-json.log"
    )
    _create_files(tmp_path / "containers", "notes/todo", "readme")

    assert await DiskContainerFiles(tmp_path, Trash(tmp_path / "trash")).list_ids() == {skep_id}


async def test_blob_sweep_keeps_unknown_files(tmp_path: Path) -> None:
    store = FileBlobStore(tmp_path)
    _create_files(tmp_path / "images" / "blobs" / "sha256", "readme")

    await store.sweep(keep=set())

    assert "images/blobs/sha256/readme" in _list_files(tmp_path)


@pytest.mark.parametrize(
    ("names", "is_taken"),
    [
        ([], False),
        (["db/_data/table"], True),
        (["db/opts.json"], True),
        (["db"], True),
        (["other/_data/table"], False),
    ],
)
async def test_existing_files_at_volume_path_are_detected(
    tmp_path: Path, names: list[str], is_taken: bool
) -> None:
    _create_files(tmp_path, *names)

    assert is_taken == await LocalVolumeDisk(tmp_path).has_files("db")


async def test_interrupted_volume_creation_can_be_repeated(tmp_path: Path) -> None:
    (tmp_path / "db" / "_data").mkdir(parents=True)

    assert not await LocalVolumeDisk(tmp_path).has_files("db")
