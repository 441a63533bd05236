"""The interface for build contexts that are uploaded as a tar archive in the request body."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from engine.builder.client import BuildClient, RegistryCredentials


class BuildUploads(Protocol):
    """Receives build contexts."""

    def receive(
        self,
        chunks: AsyncIterator[bytes] | None,
        credentials: Mapping[str, RegistryCredentials],
        *,
        is_classic: bool = False,
    ) -> AbstractAsyncContextManager[BuildClient]:
        """Unpack a plain or compressed tar archive, and yield a `BuildClient` that serves it.

        The client serves the archive's root as both the "context" and the "dockerfile" directory.
        Both are empty if `chunks` is None. The files are deleted when the block exits.

        `credentials` are keyed by registry host. With `is_classic` (the classic builder), root owns
        all files. Otherwise files keep their owners, and a plain-text upload is treated as the
        Dockerfile.

        Errors:  InvalidArgument for a malformed tar, Internal (disk).
        """
