"""The client's side of a build: its files, logins, secrets and keys, and where results go."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from api.types.registry import AuthConfig
from engine.ports.registry import AuthProvider, DelegatedAuth, Registry

SMALL_FILE_BYTES = 16 << 20
"""Largest file that is read into memory: a Dockerfile, an ignore file."""


@dataclass(frozen=True, slots=True)
class RegistryCredentials:
    """A registry login; with an empty `username` the secret is an identity token.

    With a `keeper` both are empty: the client keeps them. `identity` is the same for equal logins.
    """

    username: str
    secret: str
    keeper: AuthProvider | None = None
    identity: str = ""

    @property
    def auth(self) -> AuthConfig:
        """The login in the form that `Registry` accepts."""
        if self.keeper is not None:
            return DelegatedAuth(provider=self.keeper, identity=self.identity)
        if self.username:
            return AuthConfig(username=self.username, password=self.secret)
        return AuthConfig(identitytoken=self.secret)


@dataclass(frozen=True, slots=True)
class LocalFilesRequest:
    """Files of a local folder: paths to `follow` through links (() for all), less `exclude`."""

    name: str
    follow: Sequence[str] = ()
    exclude: Sequence[str] = ()


class BuildClient(Protocol):
    """Fulfilled by a BuildKit session, and by a context that was uploaded as a tar."""

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Return small files of a local folder by path, without missing ones."""

    def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AbstractAsyncContextManager[Path]:
        """Provide a directory with the wanted files, unchanged until the end of the block.

        `progress` gets the number of bytes received so far. Owners are 0:0; times, modes and links
        are the client's. An unchanged file keeps its inode from build to build. A change of
        content, mode or time replaces the file by a new one, through a rename: layers share these
        files by hard links, and cached facts about a directory are valid until its change time
        differs.
        Errors:  NotFound (no such folder is offered), InvalidArgument (bad paths), Unavailable.
        """

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Return the client's login for a registry, None if it has none."""

    async def secret(self, secret_id: str) -> bytes | None:
        """Return a secret, None if the client does not provide it."""

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Return whether the client forwards this ssh agent."""

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Exchange bytes with an ssh agent for one connection."""

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Send a tar to the client's destination for the result; return once it has all."""

    async def send_directory(self, exporter: int, root: Path, folder: str = "") -> None:
        """Send a directory's files to the client's folder, or to a new `folder` in it."""

    def content_store(self, name: str) -> Registry:
        """Return a blob store in a client's folder, named `local:DIR` or `oci:ID` by the client.

        References to it are resolved by their digests alone. Errors: Unsupported.
        """
