"""Build contexts that clients upload whole, as a tar, with their request."""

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
        """Unpack a plain or compressed tar, yield it as the client of a build, then delete it.

        The local contexts "context" and "dockerfile" are both the tar's root, empty without a tar.
        `credentials` are keyed by registry host. With `is_classic` root owns all files; otherwise
        files keep their owners, and plain text is taken as the Dockerfile.
        Errors:  InvalidArgument for a malformed tar, Internal (disk). No files remain afterwards.
        """
