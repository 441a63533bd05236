"""The raft log keeps every acknowledged write, and stays consistent, when its writer is killed."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from manager.raft.core.messages import SnapshotMeta
from manager.raft.storage.interface import StoredLog
from manager.raft.storage.sqlite_storage import open_log
from tests.consensus.log_model import LogModel, chunks, model_at, next_model
from tests.fakes.cipher import OneKeyCipher

WRITES = "pwrite64,write,fsync,fdatasync,ftruncate,unlink"
needs_strace = pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")


def writer_command(path: Path, count: int) -> list[str]:
    """Return the command that writes a number of steps."""
    return [sys.executable, "-m", "tests.consensus.log_writer", str(path), str(count)]


def last_acknowledged(output: bytes) -> int:
    """Return the last step that the writer printed."""
    return int((output.split() or [b"0"])[-1])


async def read_log(path: Path) -> tuple[StoredLog, list[bytes]]:
    """Open the log; return it with the snapshot's chunks."""
    log, stored = await open_log(path, OneKeyCipher())
    try:
        snapshot_chunks = [
            await log.read_chunk(stored.snapshot.handle, n)
            for n in range(stored.snapshot.chunk_count)
        ]
    finally:
        await log.close()
    return stored, snapshot_chunks


def check_log(path: Path, acknowledged: int) -> int:
    """Assert that the log has all acknowledged steps and at most one more; return its step."""
    stored, snapshot_chunks = asyncio.run(read_log(path))
    step = stored.hard_state.vote
    assert acknowledged <= step <= acknowledged + 1, (
        "acknowledged steps are there, and no more than one besides"
    )
    before, successor = model_at(step), next_model(model_at(step))
    assert stored.snapshot.meta in (before.snapshot, successor.snapshot)
    assert (
        before.start.index <= stored.start.index <= max(successor.start.index, before.start.index)
    )
    expected = before.compacted(stored.start.index)
    assert LogModel(step, stored.start, tuple(stored.entries), before.snapshot) == expected
    if stored.snapshot.meta != SnapshotMeta():
        assert chunks(stored.snapshot.meta) == snapshot_chunks
    return step


def test_log_survives_repeated_kills(tmp_path: Path) -> None:
    """The same log is reused, and each kill follows a few more acknowledged steps."""
    path = tmp_path / "raft.db"
    acknowledged = 0
    for round_ in range(8):
        with subprocess.Popen(writer_command(path, 10**6), stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            lines = [process.stdout.readline() for _ in range(3 + 17 * round_ % 40)]
            process.kill()
            lines.append(process.stdout.read())
        assert b"\n" in b"".join(lines), "the writer ended by itself"
        acknowledged = check_log(path, max(acknowledged, last_acknowledged(b"".join(lines))))


@needs_strace
@pytest.mark.parametrize("call", ["pwrite64", "fdatasync", "fsync"])
def test_log_survives_a_kill_at_the_nth_system_call(tmp_path: Path, call: str) -> None:
    """The first 45 steps include every kind of step."""
    for nth in range(1, 200, 23):
        path = tmp_path / f"{nth}" / "raft.db"
        killed = run_under_strace(path, 45, f"inject={call}:signal=KILL:when={nth}")
        acknowledged = last_acknowledged(killed.stdout)
        if killed.returncode == 0:
            assert acknowledged == 45
            break
        if acknowledged == 0:  # possibly killed while creating the log: creation must work again
            subprocess.run(
                writer_command(path, 3), check=True, stdout=subprocess.DEVNULL, timeout=60
            )
        else:
            check_log(path, acknowledged)


def run_under_strace(path: Path, steps: int, *options: str) -> subprocess.CompletedProcess[bytes]:
    """Run the writer under strace, which prints the trace to stderr."""
    command = ["strace", "-f", "-qq", "-y", "-e", f"trace={WRITES}"]
    for option in options:
        command += ["-e", option]
    return subprocess.run(
        [*command, *writer_command(path, steps)], capture_output=True, check=False, timeout=60
    )


@needs_strace
def test_write_is_acknowledged_only_after_fsync(tmp_path: Path) -> None:
    """A sync separates the last write to the write-ahead log from its acknowledgement."""
    trace = run_under_strace(tmp_path / "raft.db", 40).stderr.decode()

    unsynced = None
    acknowledged = 0
    for line in trace.splitlines():
        if re.search(r"pwrite64\(\d+<[^>]*raft.db-wal>", line):
            unsynced = line
        elif re.search(r"(fsync|fdatasync)\(\d+<[^>]*raft.db-wal>", line):
            unsynced = None
        elif re.search(r'write\(1<[^>]*>, "\d+\\n"', line):
            acknowledged += 1
            assert unsynced is None, "acknowledged before its fsync"
    assert acknowledged == 40


@needs_strace
@pytest.mark.parametrize(
    "fault",
    [
        "pwrite64:error=ENOSPC:when=20+",
        "fdatasync,fsync:error=EIO:when=20+",
        "fsync:error=EIO:when=1+",
    ],
)
def test_failed_write_or_fsync_stops_the_writer(tmp_path: Path, fault: str) -> None:
    """The write is never retried: the kernel may have dropped the pages that it could not write.

    Debian's SQLite syncs commits by fdatasync, and first calls fsync at a checkpoint.
    conda-forge's uses fsync for both.
    """
    path = tmp_path / "raft.db"
    first = subprocess.run(writer_command(path, 5), capture_output=True, check=True, timeout=60)
    assert last_acknowledged(first.stdout) == 5

    result = run_under_strace(path, 800, f"inject={fault}")

    assert result.returncode not in (0, -9)
    assert b"LogFailed" in result.stderr
    check_log(path, max(5, last_acknowledged(result.stdout)))


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Yield a file system of 3 MiB."""
    directory = tmp_path / "small"
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=3m", "skep-small", directory], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", directory], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a file system")
def test_full_disk_stops_the_writer_and_it_resumes_with_free_space(small_disk: Path) -> None:
    path = small_disk / "swarm" / "raft.db"

    result = subprocess.run(
        writer_command(path, 10**6), capture_output=True, check=False, timeout=100
    )

    assert result.returncode == 1
    assert b"LogFailed: the raft log" in result.stderr
    acknowledged = last_acknowledged(result.stdout)
    subprocess.run(["mount", "-o", "remount,size=30m", small_disk], check=True)
    assert acknowledged > 20
    check_log(path, acknowledged)
    subprocess.run(writer_command(path, 5), check=True, stdout=subprocess.DEVNULL, timeout=60)
