"""What others keep in directories of ours is neither deleted nor taken over.

Another engine's data root has `containers`, `swarm` and `volumes` too.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.adapters.node_file import DiskNodeFile
from agent.core.node_state import SavedNodeState
from api.errors import Conflict
from api.ids import new_id
from engine.adapters.images.blobs import FileBlobStore
from engine.adapters.runtime.container_files import DiskContainerFiles
from engine.adapters.volume_disk import LocalVolumeDisk
from pki.certificate_files import CertificateFiles

OURS = (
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
THEIRS = ("certificates/swarm-node.key", "docker-state.json", "raft/snap-v3-encrypted/1.snap")


def _make(root: Path, *names: str) -> None:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)


def _files(root: Path) -> list[str]:
    return sorted(str(each.relative_to(root)) for each in root.rglob("*") if each.is_file())


async def test_leaving_a_swarm_removes_all_that_is_ours(tmp_path: Path) -> None:
    _make(tmp_path / "swarm", *OURS)

    await DiskNodeFile(tmp_path / "swarm").clear()

    assert [] == os.listdir(tmp_path)


async def test_leaving_a_swarm_spares_what_another_engine_keeps_there(tmp_path: Path) -> None:
    _make(tmp_path, *OURS, *THEIRS)

    await DiskNodeFile(tmp_path).clear()

    assert sorted(THEIRS) == _files(tmp_path)


async def test_no_swarm_begins_in_a_folder_of_another_engine(tmp_path: Path) -> None:
    _make(tmp_path, *THEIRS)

    with pytest.raises(Conflict, match=r"not Skep's \(certificates, docker-state.json, raft\)"):
        await DiskNodeFile(tmp_path).claim()

    assert sorted(THEIRS) == _files(tmp_path)


async def test_a_swarm_begins_where_an_earlier_one_left_its_files(tmp_path: Path) -> None:
    file = DiskNodeFile(tmp_path / "swarm")
    _make(tmp_path / "swarm", *OURS)

    await file.claim()
    await file.save(SavedNodeState(listen="127.0.0.1:1", advertise="127.0.0.1:1", local=""))

    assert ["node.json"] == _files(tmp_path / "swarm")


def test_a_forgotten_certificate_takes_nothing_else_along(tmp_path: Path) -> None:
    _make(tmp_path, *OURS, *THEIRS)

    CertificateFiles(tmp_path).remove()

    assert ["certificates/swarm-node.key"] == [
        each for each in _files(tmp_path) if each.startswith("certificates")
    ]


async def test_only_directories_with_files_of_ours_are_known_as_containers(tmp_path: Path) -> None:
    ours, docker = new_id(), new_id()
    _make(tmp_path / "containers" / ours, "hosts", "resolv.conf", f"{ours}.log", f"{ours}.log.1.gz")
    _make(tmp_path / "containers" / docker, "hosts", "config.v2.json", f"{docker}-json.log")
    _make(tmp_path / "containers", "notes/todo", "readme")

    assert {ours} == await DiskContainerFiles(tmp_path).list_ids()


async def test_a_strange_file_among_the_blobs_stays(tmp_path: Path) -> None:
    store = FileBlobStore(tmp_path)
    _make(tmp_path / "images" / "blobs" / "sha256", "readme")

    await store.sweep(keep=set())

    assert "images/blobs/sha256/readme" in _files(tmp_path)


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
async def test_files_in_the_place_of_a_volume_are_seen(
    tmp_path: Path, names: list[str], is_taken: bool
) -> None:
    _make(tmp_path, *names)

    assert is_taken == await LocalVolumeDisk(tmp_path).has_files("db")


async def test_a_volume_whose_making_was_cut_short_can_be_made(tmp_path: Path) -> None:
    (tmp_path / "db" / "_data").mkdir(parents=True)

    assert not await LocalVolumeDisk(tmp_path).has_files("db")
