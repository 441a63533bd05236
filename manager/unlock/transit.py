"""Encrypt the unlock key with Vault's transit engine."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from skep.api.auto_unlock import TransitSettings
from skep.api.errors import InvalidArgument
from skep.vault.client import VaultClient
from skep.vault.errors import VaultError

_MAX_FILE_BYTES = 1 << 20


class TransitCipher:
    """Implements `UnlockKeyCipher`. Credential files are reread on each call, as tokens rotate."""

    def __init__(self, settings: TransitSettings) -> None:
        self._settings = settings

    async def encrypt(self, plaintext: bytes) -> bytes:
        """Encrypt with the newest version of the transit key."""
        settings = self._settings
        async with self._connect() as (client, token):
            return (await client.encrypt(token, settings.mount, settings.key, plaintext)).encode()

    async def decrypt(self, ciphertext: bytes) -> bytes:
        """Decrypt a result of `encrypt`."""
        settings, text = self._settings, ciphertext.decode(errors="replace")
        async with self._connect() as (client, token):
            return await client.decrypt(token, settings.mount, settings.key, text)

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[tuple[VaultClient, str]]:
        """Yield a client and a token. A token obtained by logging in is revoked on exit."""
        settings = self._settings
        ca_pem = await _read_text(settings.ca_file) if settings.ca_file else ""
        async with VaultClient(settings.address, ca_pem.encode(), settings.namespace) as client:
            if settings.login is None:
                yield client, await _read_text(settings.token_file)
                return
            from_files = {
                name: await _read_text(path) for name, path in settings.login.files.items()
            }
            token = await client.login(settings.login.path, settings.login.fields | from_files)
            try:
                yield client, token.value
            finally:
                with suppress(VaultError):  # the token will expire anyway
                    await client.revoke_self(token.value)


async def _read_text(path: str) -> str:
    def read() -> bytes:
        with Path(path).open("rb") as file:
            return file.read(_MAX_FILE_BYTES)

    try:
        text = (await asyncio.to_thread(read)).decode("utf-8-sig", "replace").strip()
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}") from error
    if not text:
        raise InvalidArgument(f"{path} is empty")
    return text
