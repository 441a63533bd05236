"""Backups of the cluster's whole state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Protocol

from msgspec import Struct


class BackupHeader(Struct, frozen=True):
    """A backup's readable header: cluster, version and time."""

    ClusterID: str
    Index: int
    CreatedAt: str
    NoncePrefix: str = ""


class BackupCodec(Protocol):
    """Encrypts a snapshot with an operator's key or a new one, and decrypts it."""

    def seal(
        self, header: BackupHeader, chunks: Iterable[bytes], existing_key: str = ""
    ) -> tuple[str, Iterator[bytes]]:
        """Return the key in text form, and the bytes of the backup.

        Creates a key unless `existing_key` is given.
        Errors:  BadBackupKey.
        """
        ...

    def open(self, path: Path, key: str) -> Iterator[bytes]:
        """Yield the chunks of a backup. The content is verified only once the iterator has ended.

        Errors:  BadBackup, possibly after some good chunks.
        """
        ...
