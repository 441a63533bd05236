"""Backup files: restored completely with the right key, or rejected."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from manager.state.backup_codec import BackupHeader
from manager.swarm.backup_file import (
    AesGcmBackupCodec,
    BadBackup,
    BadBackupKey,
    format_key,
    new_key,
    parse_key,
    seal,
    unseal,
)

ABOUT = BackupHeader(ClusterID="c", Index=7, CreatedAt="2026-01-01T00:00:00Z")
CHUNKS = [b"one", b"two", b"three"]


def _read_header(path: Path) -> BackupHeader:
    first_line = path.read_bytes().splitlines()[0]
    return msgspec.json.decode(first_line.removeprefix(b"skep-backup 1 "), type=BackupHeader)


def _write_backup(path: Path, key: bytes, chunks: list[bytes]) -> Path:
    path.write_bytes(b"".join(seal(ABOUT, chunks, key)))
    return path


def test_backup_round_trips_its_chunks(tmp_path: Path) -> None:
    key = new_key()
    path = _write_backup(tmp_path / "b", key, CHUNKS)

    assert list(unseal(path, parse_key(format_key(key)))) == CHUNKS
    assert (_read_header(path).ClusterID, _read_header(path).Index) == ("c", 7)


def test_backup_contains_no_plaintext(tmp_path: Path) -> None:
    path = _write_backup(tmp_path / "b", new_key(), [b"the CA's private key"])

    assert b"private" not in path.read_bytes()


def test_one_key_opens_two_backups(tmp_path: Path) -> None:
    """A job that backs up every night keeps one key, and each file differs from the others."""
    files = AesGcmBackupCodec()
    key, first = files.seal(ABOUT, CHUNKS)
    again, second = files.seal(ABOUT, CHUNKS, key)
    for name, sealed in (("mon", first), ("tue", second)):
        (tmp_path / name).write_bytes(b"".join(sealed))

    assert key == again
    assert (
        CHUNKS == list(files.open(tmp_path / "mon", key)) == list(files.open(tmp_path / "tue", key))
    )
    assert _read_header(tmp_path / "mon").NoncePrefix != _read_header(tmp_path / "tue").NoncePrefix


def test_wrong_key_is_rejected(tmp_path: Path) -> None:
    path = _write_backup(tmp_path / "b", new_key(), CHUNKS)

    with pytest.raises(BadBackup, match="not its key"):
        list(unseal(path, new_key()))


def _cut_chunk(raw: bytes) -> bytes:
    return raw[: -len(CHUNKS[2]) - 16 - 4]


@pytest.mark.parametrize(
    "damage",
    [
        lambda raw: raw[:-1],
        _cut_chunk,
        lambda raw: raw[:-1] + bytes([raw[-1] ^ 1]),
        lambda raw: raw.replace(b'"Index":7', b'"Index":8'),
        lambda raw: raw[: raw.index(b"\n") + 1],
        lambda raw: raw + raw[raw.index(b"\n") + 1 :],
    ],
    ids=["cut", "last chunk missing", "bit", "first line", "only first line", "doubled"],
)
def test_damaged_backup_is_refused(tmp_path: Path, damage: Callable[[bytes], bytes]) -> None:
    """A truncated state would look as if objects had been deleted."""
    key = new_key()
    path = _write_backup(tmp_path / "b", key, CHUNKS)
    path.write_bytes(damage(path.read_bytes()))

    with pytest.raises(BadBackup):
        list(unseal(path, key))


@pytest.mark.parametrize("raw", [b"", b"\0" * 100, b"skep-backup 1 {}\n", b"x" * 9000])
def test_file_of_another_format_is_rejected(tmp_path: Path, raw: bytes) -> None:
    path = tmp_path / "b"
    path.write_bytes(raw)

    with pytest.raises(BadBackup):
        list(unseal(path, new_key()))


@pytest.mark.parametrize(
    "text", ["", "SKEPBACKUP-1-", "SKEPBACKUP-1-x", "x" * 56, "SKEPBACKUP-1-ä"]
)
def test_malformed_key_is_refused(text: str) -> None:
    with pytest.raises(BadBackupKey, match="a backup's key begins with"):
        parse_key(text)


def test_empty_state_can_be_backed_up(tmp_path: Path) -> None:
    key = new_key()

    assert list(unseal(_write_backup(tmp_path / "b", key, []), key)) == [b""]
