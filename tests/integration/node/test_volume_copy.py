"""Copies between two volume stores, by the real rsync over TLS."""

from __future__ import annotations

import asyncio
import mmap
import os
import random
import shutil
from types import SimpleNamespace

import pytest
from msgspec import structs

from agent.data.copy import programs, volume_pass
from engine.adapters.mounts import detach
from engine.volumes.create import create
from skep.api.errors import Conflict, Internal, NoSpaceLeft, Unavailable, Unsupported
from skep.api.types.data.volume_steps import VolumeDefinition
from skep.process import linux
from tests.integration.node.file_trees import describe_tree, fill_tree
from tests.integration.node.volume_moves import moves, settle_at_once

__all__ = ["moves", "settle_at_once"]

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture
async def move(moves):
    return await moves.start()


def rewrite_unnoticeably(path, text):
    info = path.stat()
    with path.open("r+") as file:
        file.write(text)
    os.utime(path, ns=(info.st_atime_ns, info.st_mtime_ns))


@pytest.mark.parametrize(("source", "target"), [(0, 0), (100_000, 0), (100_000, 300_000)])
async def test_files_and_metadata_arrive_as_containers_see_them(moves, source, target):
    move = await moves.start(source, target)
    fill_tree(move.data, source)

    for is_final in (False, True):
        await move.run_pass(is_final)
        assert describe_tree(move.copy, target) == describe_tree(move.data, source)


@pytest.mark.usefixtures("settle_at_once")
async def test_final_pass_finds_changes_that_keep_size_and_time(move, monkeypatch):
    for name in ("rewritten", "linked", "one/file", "two/file"):
        (move.data / name).parent.mkdir(exist_ok=True)
        (move.data / name).write_text(name)
        os.utime(move.data / name, (1, 1))
    os.link(move.data / "linked", move.data / "unlinked")
    await move.run_pass()

    rewrite_unnoticeably(move.data / "rewritten", "R")
    shutil.copy2(move.data / "linked", move.data / "new")
    (move.data / "new").rename(move.data / "unlinked")
    rewrite_unnoticeably(move.data / "unlinked", "U")
    for old, new in (("one", "swap"), ("two", "one"), ("swap", "two")):
        (move.data / old).rename(move.data / new)
    await move.run_pass(is_final=True)

    assert describe_tree(move.copy) == describe_tree(move.data)


@pytest.mark.usefixtures("settle_at_once")
async def test_final_pass_finds_a_write_to_a_mapped_page_that_was_dirty_before(move):
    (move.data / "mapped").write_bytes(b"-" * 4096)
    with (move.data / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[:5] = b"first"
        await move.run_pass()
        page[:5] = b"later"

    await move.run_pass(is_final=True)

    assert (move.copy / "mapped").read_bytes()[:5] == b"later"


@pytest.mark.usefixtures("settle_at_once")
async def test_final_pass_sends_only_the_changed_parts_of_large_files(move):
    for name in ("changed", "second", "unchanged"):
        (move.data / name).write_bytes(random.randbytes(32 << 20))
    await move.run_pass()
    untouched_ns = (move.copy / "unchanged").stat().st_ctime_ns
    rewrite_unnoticeably(move.data / "changed", "new")
    rewrite_unnoticeably(move.data / "second", "new")

    result = await move.run_pass(is_final=True)

    assert result.CopiedBytes < 1 << 20
    assert (move.copy / "unchanged").stat().st_ctime_ns == untouched_ns
    assert describe_tree(move.copy) == describe_tree(move.data)


async def test_live_passes_endure_files_that_change_their_types(move):
    script = """
        while :; do for n in 1 2 3 4 5 6 7 8; do
            rm -rf a$n; mkdir a$n; seq 9999 > a$n/file
            ln a$n/file a$n/link; truncate -s 1M a$n/hole
            rm -rf b$n; mv a$n b$n; ln -s b$n a$n; mv b$n c$n; rm -r c$n; echo $n > b$n
        done; done
    """
    writer = await asyncio.create_subprocess_shell(script, cwd=move.data, start_new_session=True)
    try:
        for _ in range(4):
            await move.run_pass()
    finally:
        os.killpg(writer.pid, 9)
        await writer.wait()

    await move.run_pass(is_final=True)

    assert describe_tree(move.copy) == describe_tree(move.data)


async def test_write_during_the_final_pass_fails_it(move, monkeypatch):
    (move.data / "rows").write_text("old")
    receive_files = volume_pass.receive_files

    async def receive_then_write(*arguments, **options):
        await receive_files(*arguments, **options)
        rewrite_unnoticeably(move.data / "rows", "new")

    monkeypatch.setattr(volume_pass, "receive_files", receive_then_write)

    with pytest.raises(Conflict, match="'/rows' in the volume db has changed"):
        await move.run_pass(is_final=True)


async def test_final_pass_is_refused_while_a_container_runs(move):
    offer = await move.offer(is_final=True)
    move.source.env.volumes.store.add_mount("db", "c1")

    with pytest.raises(Unavailable, match="source: the volume db is in use"):
        await move.run_pass(is_final=True, offer=offer)


async def test_ticket_covers_one_peer_and_its_volumes_until_it_is_withdrawn(move):
    await create(move.source.env.volumes, "other")
    offer = await move.offer()
    widened = structs.replace(offer, Volumes=[VolumeDefinition(Name="other")])

    with pytest.raises(Conflict, match="for another node or another volume"):
        await move.run_pass(offer=offer, node=await move.start_node("third"))
    with pytest.raises(Conflict, match="for another node or another volume"):
        await move.run_pass(offer=widened)
    move.source.source.withdraw("op")
    with pytest.raises(Unavailable, match="no longer valid"):
        await move.run_pass(offer=offer)


@pytest.mark.parametrize(("should_close", "reason"), [(True, "interrupted"), (False, "stalled")])
async def test_pass_resumes_after_a_broken_link(move, should_close, reason):
    (move.data / "rows").write_bytes(random.randbytes(8 << 20))
    offer = await move.offer_through_link(4 << 20, should_close)
    move.target.dialer.silence_timeout_s = 35 if should_close else 4
    with pytest.raises(Unavailable, match=reason):
        await move.run_pass(offer=offer)

    move.target.dialer.silence_timeout_s = 35
    await move.run_pass(is_final=True)

    assert describe_tree(move.copy) == describe_tree(move.data)


@pytest.mark.parametrize(
    ("is_final", "reason"), [(False, "needs 9 MiB more.* 64 are reserved"), (True, "free some")]
)
async def test_lack_of_space_is_named(move, is_final, reason):
    (move.data / "rows").write_bytes(b"x" * (8 << 20))
    move.limit_target_disk(4 << 20)

    with pytest.raises(NoSpaceLeft, match=reason):
        await move.run_pass(is_final)


async def test_target_without_extended_attributes_fails_before_the_stop(move):
    (move.data / "file").touch()
    os.setxattr(move.data / "file", "user.note", b"1")
    move.target.root.mkdir()
    linux.mount("ramfs", move.target.root, "ramfs", 0, None)
    try:
        with pytest.raises(Internal, match="Operation not supported"):
            await move.run_pass()
    finally:
        detach(move.target.root)


async def test_entry_that_rsync_skips_without_an_error_fails_the_final_pass(move, monkeypatch):
    os.mkfifo(move.data / "fifo")
    build = programs.build_client_command
    monkeypatch.setattr(
        programs, "build_client_command", lambda run: [*build(run), "--no-specials"]
    )

    with pytest.raises(Internal, match="the copy of '/fifo'"):
        await move.run_pass(is_final=True)


async def test_container_that_is_no_task_fails_the_move_before_the_stop(move):
    move.source.env.containers.store.find = {"c1": SimpleNamespace(name="tool", is_task=False)}.get
    move.source.env.volumes.store.add_mount("db", "c1")

    with pytest.raises(Unavailable, match=r"not tasks \(tool\)"):
        await move.run_pass()


async def test_owner_beyond_the_targets_mapping_is_refused(moves):
    move = await moves.start(target_offset=100_000)
    os.chown(move.data, 70_000, 0)

    with pytest.raises(Unsupported, match="owners up to 70000:0"):
        await move.run_pass()
