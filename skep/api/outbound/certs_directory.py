"""Load the TLS certificates for registries and Vault from `certs.d`, as Docker does.

`certs.d/<host>[:<port>]/` may hold `*.crt` (CAs, added to the system's trust store), and pairs of
`*.cert` and `*.key` (client certificates). Changed files are reloaded, so the daemon needs no
restart.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence
from pathlib import Path

import structlog

from skep.api.errors import Internal
from skep.api.outbound.tls import (
    add_ca_certificates,
    create_client_context,
    load_client_certificate,
)

log = structlog.get_logger(__name__)

CERTS_DIRECTORIES = (Path("/etc/skep/certs.d"), Path("/etc/docker/certs.d"))

_FileMtimes = tuple[tuple[str, int], ...]


class UnusableCertificate(Internal):
    """A file in `certs.d` cannot be loaded."""


class CertsDirectory:
    """Creates and caches the TLS context of each host.

    ca_pem: the only CAs to trust, in place of the system's and those of the directory.
    """

    def __init__(self, roots: Sequence[Path], ca_pem: bytes = b"") -> None:
        self._roots = roots
        self._ca_pem = ca_pem
        self._contexts: dict[tuple[str, bool], tuple[_FileMtimes, ssl.SSLContext]] = {}

    async def context_for(self, host: str, *, verify: bool) -> ssl.SSLContext:
        """Return the context for `host:port`; hosts without a `certs.d` directory share a context.

        Errors:  UnusableCertificate, naming the file; NoCaCertificate.
        """
        return await asyncio.to_thread(self._load_context, host, verify)

    def _load_context(self, host: str, verify: bool) -> ssl.SSLContext:
        files = self._list_files(host)
        if not files:
            host = ""
        try:
            mtimes = tuple((str(file), file.stat().st_mtime_ns) for file in files)
        except OSError as error:
            raise UnusableCertificate(f"{error.filename}: {error.strerror}") from error
        cached_mtimes, cached_context = self._contexts.get((host, verify), ((), None))
        if cached_context is not None and cached_mtimes == mtimes:
            return cached_context
        context = _create_context(files, self._ca_pem, verify=verify)
        self._contexts[host, verify] = (mtimes, context)
        return context

    def _list_files(self, host: str) -> list[Path]:
        if not host or host.startswith(".") or "/" in host:
            return []
        paths: list[Path] = []
        for root in self._roots:
            directory = root / host
            if directory.is_dir():
                paths += sorted(directory.iterdir())
        return [file for file in paths if file.suffix in {".crt", ".cert", ".key"}]


def _create_context(files: Sequence[Path], ca_pem: bytes, *, verify: bool) -> ssl.SSLContext:
    context = create_client_context(ca_pem, verify=verify)
    for file in files:
        try:
            if file.suffix == ".crt":
                if not ca_pem and not add_ca_certificates(context, file.read_bytes()):
                    log.warning("registry.no_certificate_in_file", file=str(file))
            elif file.suffix == ".cert":
                key_file = _get_paired_file(file, ".key", files)
                load_client_certificate(context, str(file), str(key_file))
            else:
                _get_paired_file(file, ".cert", files)
        except OSError as error:
            raise UnusableCertificate(f"{file}: {error.strerror or error}") from error
    return context


def _get_paired_file(file: Path, suffix: str, files: Sequence[Path]) -> Path:
    """Return the key of a certificate, or the certificate of a key. Errors: UnusableCertificate."""
    paired_file = file.with_suffix(suffix)
    if paired_file not in files:
        missing, present = (
            ("key", "client certificate") if suffix == ".key" else ("client certificate", "key")
        )
        hint = " CA certificates must use the extension .crt" if suffix == ".key" else ""
        raise UnusableCertificate(
            f"missing {missing} {paired_file.name} for {present} {file.name}.{hint}"
        )
    return paired_file
