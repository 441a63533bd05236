"""TLS settings of the API's ports, reloaded when their files or the access policy change."""

from __future__ import annotations

import asyncio
import getpass
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

import structlog

from skep.api.outbound.tls import allow_partial_chain
from skep.process.memory_files import open_memory_file
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)

POLL_INTERVAL_S: Final = 2.0

GetAuthority = Callable[[], str | None]
"""Returns the users' CA in PEM; "" before the first login, and None without a policy."""


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The server's PEM files. With `verify`, clients must present a certificate signed by `ca`.

    If `verify` is set without `ca`, only users who log in are admitted.
    """

    cert: Path
    key: Path
    ca: Path | None
    verify: bool

    def __str__(self) -> str:
        return ", ".join(str(path) for path in (self.cert, self.key, self.ca) if path)


@dataclass(frozen=True, slots=True)
class _PemContents:
    chain: bytes
    key: bytes = field(repr=False)
    ca: bytes | None


class ServerContext(ssl.SSLContext):
    """An SSL context that records whether clients without a certificate must log in.

    A connection keeps its context, so such a client stays restricted after the policy is removed.
    """

    requires_login: bool = True


class TlsSource(Protocol):
    """Provides the context for each new connection to a TLS port."""

    def get_context(self) -> ServerContext:
        """Return the context for the current certificate and policy."""
        ...

    def start(self, get_authority: GetAuthority) -> None:
        """Start following the policy."""
        ...

    async def stop(self) -> None:
        """Stop any background work."""
        ...

    def request_reload(self, files: TlsFiles | None = None) -> None:
        """Read the certificate again, if it comes from files."""
        ...


class LoginTls:
    """A `TlsSource` with a certificate in memory, for a port that admits only users who log in.

    Without a policy, a client still completes the handshake, and may then call public operations.
    """

    def __init__(self) -> None:
        self._get_authority: GetAuthority = lambda: None
        self._contents = _PemContents(b"", b"", None)
        self._authority = ""
        self._context = ServerContext(ssl.PROTOCOL_TLS_SERVER)

    def set_certificate(self, chain: bytes, key: bytes) -> None:
        """Use this certificate for new connections. Errors: SSLError."""
        contents = _PemContents(chain, key, None)
        if contents != self._contents:
            self._context = _build_context(contents, self._authority, requires_login=True)
            self._contents = contents

    def get_context(self) -> ServerContext:
        """See TlsSource."""
        authority = self._get_authority() or ""
        if authority != self._authority:
            self._context = _build_context(self._contents, authority, requires_login=True)
            self._authority = authority
        return self._context

    def start(self, get_authority: GetAuthority) -> None:
        """See TlsSource."""
        self._get_authority = get_authority

    async def stop(self) -> None:
        """See TlsSource."""

    def request_reload(self, files: TlsFiles | None = None) -> None:
        """See TlsSource."""


class ServerTls:
    """A `TlsSource` with the certificates of the process's own configuration.

    Every change creates a new context. It has new keys for session tickets, so a client cannot
    resume a session that older settings admitted.
    """

    def __init__(self, files: TlsFiles) -> None:
        """Load the files, and ask for the passphrase if the key has one. Errors: OSError."""
        self._files = files
        self._get_authority: GetAuthority = lambda: None
        self._contents = _read(files)
        self._authority: str | None = None
        self._passphrase = _ask_for_passphrase(files.key) if _is_encrypted(self._contents) else ""
        self._context = self._build_context(self._contents, None)
        self._last_failure: tuple[_PemContents | None, str] | None = None
        self._is_reload_requested = asyncio.Event()
        self._watcher: asyncio.Task[None] | None = None

    def get_context(self) -> ServerContext:
        """Return the context for the current files and policy."""
        authority = self._get_authority()
        if authority != self._authority:
            self._context = self._build_context(self._contents, authority)
            self._authority = authority
        return self._context

    def start(self, get_authority: GetAuthority) -> None:
        """Start watching the policy and the files for changes."""
        self._get_authority = get_authority
        self._watcher = asyncio.create_task(self._watch_files())

    async def stop(self) -> None:
        """Stop watching the files."""
        if self._watcher is not None:
            await cancel(self._watcher)

    def request_reload(self, files: TlsFiles | None = None) -> None:
        """Trigger a reload. Ignore `files` if it changes `verify`, which requires a restart."""
        if files is not None and files.verify == self._files.verify:
            self._files = files
        self._is_reload_requested.set()

    async def reload(self) -> None:
        """Load the files if they have changed. If they are unusable, keep the current ones."""
        files, authority, contents = self._files, self._authority, None
        try:
            contents = await asyncio.to_thread(_read, files)
            if contents != self._contents:
                context = await asyncio.to_thread(self._build_context, contents, authority)
                self._contents, self._authority, self._context = contents, authority, context
                log.info("api.tls_reloaded", files=str(files))
        except OSError as error:
            if (failure := (contents, str(error))) != self._last_failure:
                log.warning("api.tls_not_reloaded", files=str(files), reason=str(error))
            self._last_failure = failure
        else:
            self._last_failure = None

    def _build_context(self, contents: _PemContents, authority: str | None) -> ServerContext:
        return _build_context(
            contents, authority, self._passphrase, requires_login=self._files.verify
        )

    async def _watch_files(self) -> None:
        while True:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_reload_requested.wait(), POLL_INTERVAL_S)
            self._is_reload_requested.clear()
            await self.reload()


def _build_context(
    contents: _PemContents, authority: str | None, passphrase: str = "", *, requires_login: bool
) -> ServerContext:
    """Return a context for TLS 1.2 or newer. Errors: SSLError."""
    context = ServerContext(ssl.PROTOCOL_TLS_SERVER)
    context.requires_login = requires_login
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    with open_memory_file(contents.chain) as chain, open_memory_file(contents.key) as key:
        context.load_cert_chain(chain, key, passphrase)  # OpenSSL must never prompt
    if contents.ca is not None:
        with open_memory_file(contents.ca) as path:
            context.load_verify_locations(path)
    if authority:
        context.load_verify_locations(cadata=authority)
    if authority is not None:
        context.verify_mode = ssl.CERT_OPTIONAL
    elif requires_login:
        context.verify_mode = ssl.CERT_REQUIRED
    allow_partial_chain(context)
    return context


def _read(files: TlsFiles) -> _PemContents:
    ca = files.ca.read_bytes() if files.verify and files.ca is not None else None
    return _PemContents(files.cert.read_bytes(), files.key.read_bytes(), ca)


def _is_encrypted(contents: _PemContents) -> bool:
    return (
        re.search(rb"BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED", contents.key) is not None
    )


def _ask_for_passphrase(key: Path) -> str:
    """Read the passphrase from the terminal, or else from stdin; "" if there is no input."""
    try:
        return getpass.getpass(f"Passphrase of {key}: ")
    except EOFError:
        return ""
