"""Acquire, renew and revoke one task's Vault leases, and persist them across daemon restarts."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from contextlib import aclosing, suppress
from typing import Final

import msgspec
import structlog
from msgspec.structs import replace

from agent.executor.task_storage import CredentialFiles
from agent.secrets.env import LEASES_SUFFIX, CredentialsEnv
from agent.secrets.leases.core import lease as machine
from agent.secrets.leases.core.lease import Lease, LeaseAction, Phase
from agent.secrets.leases.core.requests import LeaseRequest
from agent.secrets.notices import TaskNotices
from skep.api.errors import Conflict, SkepError
from skep.api.labels.identity_token import LOGIN_LIFETIME_S, VAULT_AUDIENCE
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first
from skep.vault.client import VaultClient
from skep.vault.core.responses import explain_login_error
from skep.vault.core.settings import VaultSettings
from skep.vault.core.values import split_query
from skep.vault.errors import VaultDenied, VaultError, VaultRefused, VaultUnavailable

log = structlog.get_logger(__name__)

_REVOKE_TIMEOUT_S: Final = 5.0


class TaskLeases:
    """The leases of one task. The caller must keep `run` running in the background.

    stored:  the leases saved by the previous daemon. Any that are still pending are revoked.
    """

    def __init__(
        self,
        env: CredentialsEnv,
        pool: VaultPool,
        task_id: str,
        notices: TaskNotices,
        stored: bytes | None,
    ) -> None:
        self.env = env
        self.notices = notices
        self._pool = pool
        self._task_id = task_id
        self._saved = decode_leases(stored)
        self._leases = {lease.number: lease for lease in self._saved}
        self._save_lock = asyncio.Lock()
        self._last_number = max(self._leases, default=0)
        self._acquisitions: set[asyncio.Task[SkepError | None]] = set()
        self._changed = Notifier()
        self._is_released = False
        self.retire(lease for lease in self._saved if lease.phase is Phase.PENDING)

    @property
    def in_use(self) -> list[Lease]:
        """The leases whose values the task may still be using."""
        return list(machine.iter_in_use(self._leases.values()))

    async def run(self) -> None:
        """Renew and revoke leases until the task has ended and no leases remain."""
        while True:
            await self.save()
            if self._is_released and not self._leases and not self._acquisitions:
                return
            now_s = self.env.clock.now_s()
            self.notices.set_problem(self, machine.describe_problem(self.in_use, now_s))
            plans = [(*machine.plan_action(lease, now_s), lease) for lease in self._leases.values()]
            if due := [plan for plan in plans if plan[0] <= now_s]:
                _, action, lease = min(due, key=lambda plan: plan[0])
                await self._perform(action, lease)
            else:
                expiries = [lease.expires_s for lease in self.in_use if lease.expires_s > now_s]
                await self.wait_for_change([*(plan[0] for plan in plans), *expiries])

    async def wait_for_change(self, times_s: Iterable[float]) -> None:
        """Wait until a lease changes, or until the earliest of these times."""
        delay_s = min(times_s, default=math.inf) - self.env.clock.now_s()
        changed = self._changed.subscribe()
        await (
            changed if delay_s == math.inf else wait_first(changed, self.env.clock.sleep(delay_s))
        )

    async def acquire(self, request: LeaseRequest, *, should_read: bool = True) -> None:
        """Log in to Vault and acquire a new lease. If `should_read` is false, only test the login.

        The request continues if the caller is cancelled. Otherwise it could race with the token's
        revocation, and Vault could leak the new lease. Errors: SkepError.
        """
        if self._is_released:
            raise Conflict("the task has ended")
        task = self.env.spawn(self._acquire(request, should_read))
        self._acquisitions.add(task)
        task.add_done_callback(self._on_acquisition_done)
        if (error := await asyncio.shield(task)) is not None:
            raise error

    def mark_replaced(self, leases: Iterable[Lease]) -> None:
        """Mark these leases as replaced, because the task's new files no longer use them."""
        for lease in leases:
            self._update(lease, lambda current: replace(current, phase=Phase.REPLACED))

    def retire(self, leases: Iterable[Lease], *, has_grace: bool = False) -> None:
        """Schedule these leases for revocation, now or after their grace periods."""
        now_s = self.env.clock.now_s()
        for lease in leases:
            revoke_s = now_s + (lease.request.grace_s if has_grace else 0)
            self._leases[lease.number] = machine.retire(self._leases[lease.number], revoke_s)
        self._changed.notify()

    def release(self) -> None:
        """Schedule all leases for revocation, because the task has ended."""
        self._is_released = True
        self.retire([lease for lease in self._leases.values() if lease.phase is not Phase.PENDING])

    async def save(self) -> None:
        """Store the leases if they have changed. A failure is logged; renewals continue."""
        try:
            await self._save()
        except SkepError as error:
            log.warning("lease.not_stored", task_id=self._task_id, error=error.message)

    async def _save(self) -> None:
        entry = self._task_id + LEASES_SUFFIX
        async with self._save_lock:
            while (leases := list(self._leases.values())) != self._saved:
                if leases:
                    await self.env.files.write(entry, msgspec.msgpack.encode(leases))
                else:
                    await self.env.files.remove(entry)
                self._saved = leases

    def _on_acquisition_done(self, task: asyncio.Task[SkepError | None]) -> None:
        self._acquisitions.remove(task)
        self._changed.notify()

    async def _acquire(self, request: LeaseRequest, should_read: bool) -> None:
        lease = await self._log_in(request)
        try:
            await self._save()
            if should_read and not self._is_released:
                lease = self._leases[lease.number] = await self._read(lease)
                log.info("lease.taken", task_id=self._task_id, path=request.path)
        finally:
            if lease.phase is Phase.PENDING or self._is_released:
                self.retire([lease])

    async def _log_in(self, request: LeaseRequest) -> Lease:
        jwt = await self.env.issue_token(self._task_id, VAULT_AUDIENCE, LOGIN_LIFETIME_S)
        settings = msgspec.msgpack.decode(jwt.vault_settings, type=VaultSettings)
        now_s, role = self.env.clock.now_s(), request.role or settings.role
        client = self._pool.connect(settings)
        try:
            token = await client.login_jwt(settings.auth_path, role, jwt.value)
        except VaultRefused as error:
            raise explain_login_error(error, settings.auth_path) from None
        self._last_number += 1
        lease = self._leases[self._last_number] = Lease(
            number=self._last_number,
            request=request,
            vault=settings,
            token=token.value,
            token_term=machine.start_term(
                token.ttl_s, now_s, self.env.random(), is_renewable=token.is_renewable
            ),
        )
        return lease

    async def _read(self, lease: Lease) -> Lease:
        client, request = self._pool.connect(lease.vault), lease.request
        now_s, epoch_s = self.env.clock.now_s(), self.env.clock.now_ns() / 1e9
        if request.params:
            response = await client.write(lease.token, request.path, dict(request.params))
        else:
            response = await client.read(lease.token, *split_query(request.path))
        level = self.env.get_compatibility_level()
        return machine.activate(lease, response, now_s, epoch_s, self.env.random(), level)

    async def _perform(self, action: LeaseAction, lease: Lease) -> None:
        if action is LeaseAction.FORGET:
            del self._leases[lease.number]
            return
        clock, random, sent_s = self.env.clock, self.env.random(), self.env.clock.now_s()
        try:
            granted_s = await self._call(action, lease)
        except VaultUnavailable as error:
            self._update(
                lease, machine.record_failure, action, error.message, clock.now_s(), random
            )
        except VaultError as error:
            if action is LeaseAction.REVOKE and isinstance(error, VaultDenied):
                self._update(lease, machine.record_revocation)  # the token is already invalid
                return
            if not lease.failures:
                fields = {"task_id": self._task_id, "action": action.name, "error": error.message}
                log.warning("lease.refused", **fields)
            self._update(
                lease, machine.record_refusal, action, error.message, clock.now_s(), random
            )
        else:
            if action is LeaseAction.REVOKE:
                self._update(lease, machine.record_revocation)
            else:
                self._update(lease, machine.record_renewal, action, granted_s, sent_s, random)

    async def _call(self, action: LeaseAction, lease: Lease) -> int:
        """Send an action to Vault; return the granted TTL in seconds, or 0 for a revocation."""
        client = self._pool.connect(lease.vault)
        if action is LeaseAction.RENEW_TOKEN:
            return (await client.renew_self(lease.token)).ttl_s
        if action is LeaseAction.RENEW_LEASE:
            return (await client.renew_lease(lease.token, lease.lease_id)).ttl_s
        await client.revoke_self(lease.token)
        return 0

    def _update(self, lease: Lease, change: Callable[..., Lease], *arguments: object) -> None:
        """Apply a change to a lease's current state, which may be newer than `lease`."""
        self._leases[lease.number] = change(self._leases[lease.number], *arguments)
        self._changed.notify()


def decode_leases(data: bytes | None) -> list[Lease]:
    """Decode a task's stored leases. If the data is corrupt, the leases are left to expire."""
    try:
        return [] if data is None else msgspec.msgpack.decode(data, type=list[Lease])
    except msgspec.MsgspecError as error:
        log.warning("lease.unreadable", error=type(error).__name__)
        return []


class VaultPool:
    """Caches a client per Vault server, as a lease must be renewed where it was granted."""

    def __init__(self) -> None:
        self._clients: dict[tuple[str, bytes, str], VaultClient] = {}

    def connect(self, settings: VaultSettings) -> VaultClient:
        """Return the client for these settings."""
        key = settings.address, settings.ca_pem, settings.namespace
        if key not in self._clients:
            self._clients[key] = VaultClient(*key)
        return self._clients[key]

    async def aclose(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            await client.close()


async def revoke_all(files: CredentialFiles, entries: Iterable[str]) -> None:
    """Try once to revoke the leases stored in these files. On failure, they are left to expire."""
    leases = [lease for entry in entries for lease in decode_leases(await files.read(entry))]
    async with aclosing(VaultPool()) as pool, asyncio.TaskGroup() as group:
        for lease in leases:
            if lease.token:
                group.create_task(_revoke(pool, lease))


async def _revoke(pool: VaultPool, lease: Lease) -> None:
    try:
        with suppress(VaultDenied):  # the token is already invalid
            async with asyncio.timeout(_REVOKE_TIMEOUT_S):
                await pool.connect(lease.vault).revoke_self(lease.token)
    except (VaultError, TimeoutError) as error:
        log.warning("lease.not_revoked", path=lease.request.path, error=str(error) or "timed out")
