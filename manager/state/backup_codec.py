"""The interface for encrypting and decrypting backups of the cluster state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Protocol

from msgspec import Struct


class BackupHeader(Struct, frozen=True):
    """A backup's plaintext header: cluster id, Raft index and creation time."""

    ClusterID: str
    Index: int
    CreatedAt: str
    NoncePrefix: str = ""


class BackupCodec(Protocol):
    """Encrypts a snapshot with an operator's key or a new one, and decrypts it."""

    def seal(
        self, header: BackupHeader, chunks: Iterable[bytes], existing_key: str = ""
    ) -> tuple[str, Iterator[bytes]]:
        """Encrypt a snapshot; return the key in text form, and the content of the backup file.

        Creates a key unless `existing_key` is given.
        Errors:  BadBackupKey.
        """
        ...

    def open(self, path: Path, key: str) -> Iterator[bytes]:
        """Yield the decrypted chunks. The backup is fully verified only after the last chunk.

        Errors:  BadBackup, possibly after some valid chunks were yielded.
        """
        ...
