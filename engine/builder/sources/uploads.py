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
        logins: Mapping[str, RegistryCredentials],
        *,
        is_classic: bool = False,
    ) -> AbstractAsyncContextManager[BuildClient]:
        """Unpack a tar (plain or compressed); provide it as the client of a build, then delete it.

        Its folders "context" and "dockerfile" are both the tar's root, empty without a tar.
        `logins` are by registry host. With `is_classic` root owns all files; otherwise files keep
        their owners, and a plain text is taken as the Dockerfile.
        Errors:  InvalidArgument for a malformed tar, Internal (disk); nothing is left then.
        """
