"""Run restic on one repository, without waiting for a lost server or for a dead run's lock."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Final, NoReturn

from msgspec import Struct, structs

from agent.data.restic import locks
from agent.data.restic.cache import find_cached_snapshot, trim_cache
from agent.data.restic.core.failures import (
    IncompleteSnapshot,
    LockGone,
    RepositoryLocked,
    ResticFailed,
    WrongPassword,
)
from agent.data.restic.output import OutputBuffer, decode_output
from agent.data.restic.process import Invocation, run_restic
from skep.api.backup_repository import describe_address
from skep.api.errors import SkepError, Unavailable
from skep.api.types.data.volume_steps import RepositoryAccess
from skep.process.tasks import finish_in_thread, wait_first

OPEN_TIMEOUT_S: Final = 30.0
PROBE_INTERVAL_S: Final = 60.0
_INIT_TIMEOUT_S: Final = 120.0
_LOCK_RACE_RETRIES: Final = 4


class _Config(Struct, frozen=True):
    id: str


class CommandRunner:
    """Runs the commands of `Restic`, and keeps the repository's files in the data root.

    `run` and `run_locked` return what restic reports as skipped, which the caller must judge.
    """

    def __init__(
        self, access: RepositoryAccess, data_root: Path, *, is_background: bool = False
    ) -> None:
        self._is_background = is_background
        self._given = access
        self._access = structs.replace(access, Password=access.LiteralPassword or access.Password)
        self._address = describe_address(access.Address)
        # By address, so that a repository that claims another's id cannot spoil that one's cache.
        key = sha256(access.Address.encode()).hexdigest()[:16]
        self._cache = data_root / "restic/cache" / key
        self._runs = data_root / "restic/runs" / key

    async def log_in(self) -> str:
        """Return the repository's id, and keep the reading of the credentials that opens it."""
        while True:
            try:
                return await self.read_id()
            except WrongPassword:
                if self._access.Password == self._given.Password:
                    raise
                self._access = structs.replace(self._access, Password=self._given.Password)
            except ResticFailed:  # such as a refusal by the server
                variables = self._given.Variables | self._given.LiteralVariables
                if variables == self._access.Variables:
                    raise
                self._access = structs.replace(self._access, Variables=variables)

    @property
    def has_literal_password(self) -> bool:
        """Whether the password in use is exactly the text in the secret."""
        return self._given.LiteralPassword in ("", self._access.Password)

    async def create(self) -> None:
        """Create the repository, with a key for each reading of its password.

        The second key is for shells that read the secret's file, and for nodes of release 0.4.0.
        """
        await self.run_briefly(Invocation(["init"]), _INIT_TIMEOUT_S)
        if (password := self._given.Password) != self._access.Password:
            # A prompt keeps the blanks around a password, and a file its line breaks.
            source = ["--new-password-file=/dev/stdin"] if "\n" in password else []
            await self.run_locked(
                Invocation(["key", "add", *source], produce=lambda write: write(password.encode()))
            )

    async def read_id(self) -> str:
        """Return the repository's id, or fail soon. It also prepares the cache's folder."""
        await finish_in_thread(self._cache.mkdir, mode=0o700, parents=True, exist_ok=True)
        output = OutputBuffer()
        arguments = ["cat", "config", "--no-lock", "--no-cache"]
        await self.run_briefly(Invocation(arguments, consume=output.feed, max_retries=2))
        return decode_output(output.content, _Config).id

    async def find_cached_id(self, short_id: str) -> str:
        """Return the full id of a snapshot that restic has just saved; "" if the cache lacks it."""
        return await asyncio.to_thread(find_cached_snapshot, self._cache, short_id)

    async def run_locked(self, invocation: Invocation) -> str:
        """Run a command that takes a lock, after removing the locks that are known to be stale."""
        for _ in range(_LOCK_RACE_RETRIES):
            with suppress(LockGone):
                return await self._run_unless_locked(invocation)
        return await self._run_unless_locked(invocation)

    async def _run_unless_locked(self, invocation: Invocation) -> str:
        await self._remove_own_locks()
        try:
            return await self._run_recorded(invocation)
        except RepositoryLocked:
            await self._unlock(locks.create_hostname())  # restic never ignores an expired lock
            return await self._run_recorded(invocation)

    async def _run_recorded(self, invocation: Invocation) -> str:
        hostname = locks.create_hostname()
        try:
            with await finish_in_thread(locks.record_run, self._runs, hostname):
                try:
                    skipped = await self.run(invocation, hostname)
                except (RepositoryLocked, IncompleteSnapshot):
                    await finish_in_thread((self._runs / hostname).unlink)
                    raise
                await finish_in_thread((self._runs / hostname).unlink)
        except SkepError:
            with suppress(SkepError):  # the next run tries again
                await self._remove_own_locks()
            raise
        return skipped

    async def _remove_own_locks(self) -> None:
        for path in await asyncio.to_thread(locks.list_ended_runs, self._runs):
            await self._unlock(path.name)
            await finish_in_thread(path.unlink, missing_ok=True)

    async def _unlock(self, hostname: str) -> None:
        # restic tests for a lock's process by sending it SIGHUP, and the pid may be reused by now.
        invocation = Invocation(["unlock"], max_retries=2, has_own_pids=True)
        await self.run_briefly(invocation, hostname=hostname)

    async def run_briefly(
        self, invocation: Invocation, timeout_s: float | None = None, hostname: str = ""
    ) -> None:
        """Run a command that transfers little, within a time limit."""
        timeout_s = timeout_s or OPEN_TIMEOUT_S
        try:
            async with asyncio.timeout(timeout_s):
                await run_restic(self._access, self._cache, invocation, hostname)
        except TimeoutError:
            message = f"cannot reach the repository {self._address}: no answer in {timeout_s:g} s"
            raise Unavailable(message) from None

    async def run(self, invocation: Invocation, hostname: str = "") -> str:
        """Run a command for as long as it takes, provided that the repository answers."""
        invocation = replace(invocation, is_background=self._is_background)
        try:
            work = run_restic(self._access, self._cache, invocation, hostname)
            return await wait_first(work, self._watch())
        except ResticFailed:
            # A power cut can damage the cache, and restic 0.14 would then fail for ever.
            await finish_in_thread(trim_cache, self._cache, 0)
            raise
        finally:
            await finish_in_thread(trim_cache, self._cache.parent)

    async def _watch(self) -> NoReturn:
        """Raise Unavailable once two probes in a row have had no answer."""
        while True:
            await asyncio.sleep(PROBE_INTERVAL_S)
            try:
                await self.read_id()
            except Unavailable:
                await self.read_id()
