"""Read from Vault as the leader, with one short-lived token for each stack and role."""

from __future__ import annotations

import asyncio
import math
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from msgspec import Struct

from manager.identity.core.claims import build_sync_request
from manager.identity.core.settings import get_vault_cache_key, load_vault_settings
from manager.identity.keys import issue_token
from manager.identity.vault import create_client
from manager.state.replicated_store import ReplicatedStore
from skep.api.labels.table.vault import VAULT_MODE
from skep.process.clock import Clock
from skep.vault.client import VaultClient
from skep.vault.core.expiry import find_lifetime_s, find_rotation_delay_s, is_from_kv_store
from skep.vault.core.responses import VaultResponse, explain_login_error, explain_read_error
from skep.vault.core.settings import VaultSettings
from skep.vault.core.values import UnusableValue, check_version, read_fields, split_query
from skep.vault.errors import VaultDenied, VaultError, VaultRefused, VaultUnreachable

# Shorter than a follower's timeout for a request that it forwards to the leader.
_TIMEOUT_S: Final = 25.0
_REFRESH_TTL_FRACTION: Final = 0.8
_MAX_TOKEN_AGE_S: Final = 3600.0
# A denial may mean that the token was revoked, or that its role's policies have changed.
_MIN_RELOGIN_INTERVAL_S: Final = 30.0
_MAX_LOGINS: Final = 10_000
_REREAD_LIFETIME_FRACTION: Final = 0.6
_MIN_REREAD_S: Final = 1.0


class VaultReadResult(Struct, frozen=True):
    """The key-value pairs at a path in Vault.

    is_static:  whether the data comes from a KV store. Other engines may generate it on each read.
    reread_s:   seconds until the fields must be read again, because they rotate or expire.
    """

    fields: dict[str, Any]
    is_static: bool = True
    reread_s: float = math.inf

    def __repr__(self) -> str:
        return f"VaultReadResult(reread_s={self.reread_s})"  # omits the data


class FieldSource(Protocol):
    """Reads a path in Vault with the identity of a stack."""

    async def read(self, stack: str, role: str, path: str, *, is_polling: bool) -> VaultReadResult:
        """Return the fields at a path. An empty role means the swarm default.

        is_polling: true for background reads, which rate-limit re-logins after a permission error.
        Errors:  a subclass of VaultError; InvalidSpec if the swarm's Vault settings are invalid.
        """
        ...


def to_read_result(response: VaultResponse, epoch_s: float) -> VaultReadResult:
    """Convert a Vault response that has no lease."""
    reread_s = find_rotation_delay_s(response, epoch_s)
    if reread_s is None and (lifetime_s := find_lifetime_s(response, (), epoch_s) or 0) > 0:
        reread_s = max(lifetime_s * _REREAD_LIFETIME_FRACTION, _MIN_REREAD_S)
    return VaultReadResult(read_fields(response), is_from_kv_store(response), reread_s or math.inf)


@dataclass(slots=True, repr=False)
class _Login:
    """The token of one stack and role. Times are on the monotonic clock."""

    stack: str
    role: str
    token: str = ""
    issued_s: float = 0.0
    refresh_at_s: float = 0.0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(slots=True, repr=False)
class _Connection:
    """A Vault client and its tokens, valid until the swarm's Vault settings change."""

    cache_key: object
    settings: VaultSettings
    client: VaultClient
    logins: dict[tuple[str, str], _Login] = field(default_factory=dict)


class VaultReader:
    """Implements `FieldSource` for one term of leadership."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._connection: _Connection | None = None
        self._checked_version = 0
        self._connect_lock = asyncio.Lock()

    async def read(self, stack: str, role: str, path: str, *, is_polling: bool) -> VaultReadResult:
        """Return the fields at a path. If the response has a lease, revoke it and fail."""
        connection = await self._connect()
        key = stack, role or connection.settings.sync_role
        if len(connection.logins) >= _MAX_LOGINS:
            connection.logins.clear()
        login = connection.logins.get(key) or connection.logins.setdefault(key, _Login(*key))
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                token, response = await self._request(connection, login, path, is_polling)
        except TimeoutError:
            raise VaultUnreachable("cannot reach Vault: no response in time") from None
        if response.lease_id:
            outcome = await _revoke_lease(connection.client, login, token, response)
            raise UnusableValue(
                f"each read of {path} makes new credentials with a lease, so it cannot be synced "
                f"({outcome}): use the label {VAULT_MODE}=leased"
            )
        check_version(path, response)
        return to_read_result(response, self._clock.now_ns() / 1e9)

    async def close(self) -> None:
        """Close the client and discard the tokens, which expire on their own."""
        connection, self._connection = self._connection, None
        if connection is not None:
            await connection.client.close()

    async def _connect(self) -> _Connection:
        if self._connection is not None and self._checked_version == self._store.view().version:
            return self._connection
        async with self._connect_lock:
            view = self._store.view()
            cache_key = get_vault_cache_key(view)
            if self._connection is None or self._connection.cache_key != cache_key:
                await self.close()
                settings = load_vault_settings(view)
                self._connection = _Connection(cache_key, settings, create_client(settings))
            self._checked_version = view.version
            return self._connection

    async def _request(
        self, connection: _Connection, login: _Login, path: str, is_polling: bool
    ) -> tuple[str, VaultResponse]:
        """Read a path, retrying a denial once with a new token; return the token and response."""
        started_s = self._clock.now_s()
        stale_before_s = started_s - (_MIN_RELOGIN_INTERVAL_S if is_polling else 0.0)
        token, has_retried = await self._get_token(connection, login), False
        while True:
            try:
                return token, await connection.client.read(token, *split_query(path))
            except VaultRefused as error:
                is_stale = login.token != token or login.issued_s < stale_before_s
                if has_retried or not is_stale or not isinstance(error, VaultDenied):
                    raise explain_read_error(error, path, login.stack, login.role) from None
            token, has_retried = await self._get_token(connection, login, denied=token), True

    async def _get_token(self, connection: _Connection, login: _Login, denied: str = "") -> str:
        async with login.lock:
            if login.token not in ("", denied) and self._clock.now_s() < login.refresh_at_s:
                return login.token
            if denied and login.token == denied:
                login.token = ""
                with suppress(VaultError):
                    await connection.client.revoke_self(denied)
            jwt = await issue_token(self._store, build_sync_request(login.stack))
            auth_path, started_s = connection.settings.auth_path, self._clock.now_s()
            try:
                token = await connection.client.login_jwt(auth_path, login.role, jwt)
            except VaultRefused as error:
                raise explain_login_error(error, auth_path) from None
            max_age_s = min(
                token.ttl_s * _REFRESH_TTL_FRACTION or _MAX_TOKEN_AGE_S, _MAX_TOKEN_AGE_S
            )
            login.token = token.value
            login.issued_s, login.refresh_at_s = started_s, started_s + max_age_s
            return token.value


async def _revoke_lease(
    client: VaultClient, login: _Login, token: str, response: VaultResponse
) -> str:
    """Revoke a lease, falling back to revoking its token (always allowed); return the outcome."""
    try:
        await client.revoke_lease(token, response.lease_id)
    except VaultError:
        if login.token == token:
            login.token = ""
        try:
            await client.revoke_self(token)
        except VaultError:
            return "this lease could not be revoked, and will expire"
    return "this lease was revoked"
