"""Lock a manager's keys with the cluster's unlock key, and open them for the operator."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import structlog

from api.swarm_errors import NoLeader
from manager.adapters.keys import Keys
from manager.consensus.consensus import Consensus
from manager.core.store.errors import LaggedBehind
from manager.core.store.tables import CLUSTERS
from manager.core.store.watch import WatchFilter
from manager.routes.locked import locked_api
from manager.store.replicated_store import ReplicatedStore
from pki.tokens import parse_unlock_key
from process.clock import Clock
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

# How long to wait until a new key is shown on this manager.
_UNSEEN_LIMIT_S = 30.0
# How long an answer with the key may take to reach the client.
_ON_ITS_WAY_S = 0.2
_PAUSE_S = 0.5


class Unlocker:
    """The lock of a manager's keys. `opened` is set once the keys are open."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys
        self._turn = asyncio.Lock()
        self.opened = asyncio.Event()
        self.app = locked_api(self.unlock)

    async def unlock(self, text: str) -> None:
        """Open the keys.

        Errors:  InvalidUnlockKey, TooManyTries; SwarmNotLocked if they are open.
        """
        async with self._turn:
            await finish_in_thread(self._keys.unlock, parse_unlock_key(text))
        log.info("manager.unlocked")
        self.opened.set()


class AutolockWatcher:
    """Applies the cluster's unlock key to this manager's keys.

    A manager must not lock its data with a key that nobody has seen: a power cut at that moment
    would lose the cluster. So it adopts a new key only after showing it to a client here, or after
    a while, when another manager has shown it.
    """

    def __init__(
        self, keys: Keys, store: ReplicatedStore, consensus: Consensus, clock: Clock
    ) -> None:
        self._keys = keys
        self._store = store
        self._consensus = consensus
        self._clock = clock
        self._shown_key: bytes | None = None
        self._shown = asyncio.Event()

    def note_shown(self) -> None:
        """Record that a client is being shown the cluster's key."""
        self._shown_key = self._wanted()
        self._shown.set()

    async def run(self) -> None:
        """Follow the cluster's key until cancelled; first finish an interrupted change."""
        await self._forget_old_keys()
        while True:
            with suppress(LaggedBehind), self._store.watch(WatchFilter(CLUSTERS)) as changes:
                while True:
                    await self._settle()
                    await anext(changes)

    async def _settle(self) -> None:
        await self._until_current()
        wanted = self._wanted()
        if wanted and not self._keys.is_locked_by(wanted):
            await self._until_shown(wanted)
        # If the wanted key changed during the wait, the next round waits for the new one.
        if wanted is not None and wanted == self._wanted():
            await self._follow(wanted)

    async def _until_current(self) -> None:
        """Wait until the local state is up to date.

        A manager that catches up passes through all former keys. If it stopped just after locking
        with one of them, the operator's key would not open it.
        """
        while True:
            try:
                await self._consensus.read_barrier()
            except NoLeader:
                await self._clock.sleep(_PAUSE_S)
            else:
                return

    def _wanted(self) -> bytes | None:
        """Return the cluster's key, b"" if it has none; None before it is known."""
        return next((each.unlock_key for each in self._store.view().clusters), None)

    async def _follow(self, key: bytes) -> None:
        """Lock with this key, or unlock permanently for b""."""
        if await finish_in_thread(self._keys.set_unlock_key, key or None):
            log.info("manager.lock_changed", locked=bool(key))
            await self._forget_old_keys()

    async def _forget_old_keys(self) -> None:
        """Encrypt all records with the newest key, so that older keys open nothing."""
        if len(self._keys.ring.data) > 1:
            newest = self._keys.ring.newest
            await self._consensus.reseal()
            await finish_in_thread(self._keys.delete_keys_before, newest)

    async def _until_shown(self, key: bytes) -> None:
        """Wait until the key was shown and the answer has arrived, or until the limit."""
        deadline_s = self._clock.now_s() + _UNSEEN_LIMIT_S
        while self._shown_key != key and (left_s := deadline_s - self._clock.now_s()) > 0:
            self._shown.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._shown.wait(), left_s)
        await self._clock.sleep(_ON_ITS_WAY_S)
