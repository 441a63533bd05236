"""Autolock: lock a manager's keys with the cluster's unlock key, and unlock them on request."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Annotated

import structlog
from fastapi import APIRouter, FastAPI

from manager.raft.node import RaftNode
from manager.raft.storage.keys import Keys
from manager.routing.dependencies import body
from manager.server.app import create_app
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import CLUSTERS
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from manager.unlock.auto_unlock import AutoUnlock
from skep.api.access.control import AccessControl
from skep.api.errors import Overloaded, SkepError
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.swarm_errors import ManagerNotReady, NoLeader, SwarmLocked, SwarmNotLocked
from skep.api.types.swarm import SwarmUnlockRequest
from skep.pki.keyring import kek_digest
from skep.pki.tokens import parse_unlock_key
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import finish_in_thread, wait_first

log = structlog.get_logger(__name__)

Unlock = Callable[[str], Awaitable[None]]

_METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE"]

# How long to wait for a client to fetch a new unlock key before using it anyway.
_KEY_FETCH_TIMEOUT_S = 30.0
# How long a response with the key may take to reach the client.
_DELIVERY_DELAY_S = 0.2
_ADOPTION_TIMEOUT_S = 10.0
_SERVING_TIMEOUT_S = 30.0
_RETRY_INTERVAL_S = 0.5
_KEY_FILE_POLL_INTERVAL_S = 1.0


def create_locked_api(
    unlock: Unlock, is_unlocked: Callable[[], bool], access: AccessControl
) -> FastAPI:
    """Return an application that accepts the unlock key and refuses everything else."""
    router = APIRouter()

    @router.post("/swarm/unlock")
    async def post_unlock(
        unlock_request: Annotated[SwarmUnlockRequest, body(SwarmUnlockRequest)],
    ) -> EmptyResponse:
        await unlock(unlock_request.UnlockKey)
        return EmptyResponse(200)

    @router.get("/health/live")
    async def live() -> JsonResponse:
        return JsonResponse({"status": "live"})

    @router.api_route("/{rest:path}", methods=_METHODS)
    async def refuse() -> JsonResponse:
        raise ManagerNotReady if is_unlocked() else SwarmLocked

    return create_app([router], access)


class Unlocker:
    """Unlocks a manager's keys. `app` serves the unlock API, and `unlocked` is set on success.

    The caller sets `serving` once another application has replaced `app`.
    """

    def __init__(self, keys: Keys, access: AccessControl) -> None:
        self._keys = keys
        self._lock = asyncio.Lock()
        self.unlocked = asyncio.Event()
        self.serving = asyncio.Event()
        self.app = create_locked_api(self._unlock_and_wait, self.unlocked.is_set, access)

    async def unlock(self, unlock_key: str) -> None:
        """Decrypt the keys with an unlock key in text form.

        Errors:  InvalidUnlockKey, TooManyTries; SwarmNotLocked if they are already decrypted.
        """
        async with self._lock:
            await finish_in_thread(self._keys.unlock, parse_unlock_key(unlock_key))
        log.info("manager.unlocked")
        self.unlocked.set()

    async def _unlock_and_wait(self, unlock_key: str) -> None:
        await self.unlock(unlock_key)
        # Limit the wait: a manager that is still joining may be blocked by other locked managers.
        with suppress(TimeoutError):
            async with asyncio.timeout(_SERVING_TIMEOUT_S):
                await self.serving.wait()


class AutolockWatcher:
    """Applies the cluster's unlock key to this manager's keys. Implements `Autolock`.

    A manager must not lock its data with a key that no operator has seen: after a power loss at
    that moment, the cluster could never be unlocked. So it adopts a new key only after some manager
    has sent it to a client, or after a timeout, in case that manager's notification was lost.

    `announce` sends that key's digest to the other managers, and waits until they adopt it.
    """

    def __init__(
        self,
        keys: Keys,
        store: ReplicatedStore,
        consensus: RaftNode,
        clock: Clock,
        auto_unlock: AutoUnlock | None,
        announce: Callable[[str], Awaitable[None]],
    ) -> None:
        self._keys = keys
        self._store = store
        self._consensus = consensus
        self._clock = clock
        self._auto_unlock = auto_unlock
        self._announce = announce
        self._fetched_digest = ""
        self._changed = Notifier()

    def is_adopted(self, unlock_key: bytes) -> bool:
        """Return whether this manager's disk is locked with the key."""
        return _digest(unlock_key) == _digest(self._keys.unlock_key)

    async def adopt(self, unlock_key: bytes) -> None:
        """Make all reachable managers adopt an unlock key that a client has fetched.

        Returns when they have adopted it, or after a timeout.
        """
        digest = _digest(unlock_key)
        await asyncio.gather(self.adopt_locally(digest), self._announce(digest))

    async def adopt_locally(self, digest: str) -> None:
        """Let this manager adopt the key with the given digest; wait until it does or times out."""
        self._fetched_digest = digest
        self._changed.notify()
        await wait_first(
            self._changed.wait_for(lambda: _digest(self._keys.unlock_key) == digest),
            self._clock.sleep(_ADOPTION_TIMEOUT_S),
        )
        if _digest(self._keys.unlock_key) != digest:
            log.warning("manager.lock_change_pending", after_s=_ADOPTION_TIMEOUT_S)

    async def run(self) -> None:
        """Track the cluster's unlock key until cancelled; first finish any interrupted rotation."""
        await self._delete_old_keys()
        while True:
            with suppress(LaggedBehind), self._store.watch(WatchFilter(CLUSTERS)) as changes:
                while True:
                    await self._reconcile()
                    await anext(changes)

    async def _reconcile(self) -> None:
        await self._wait_until_caught_up()
        key = self._get_cluster_key()
        if key and not self._keys.is_locked_by(key):
            await self._wait_until_fetched(key)
        # If the cluster's key changed during the wait, the next round waits for the new one.
        if key is not None and key == self._get_cluster_key():
            await self._apply_key(key)

    async def _wait_until_caught_up(self) -> None:
        """Wait until the local state is up to date.

        A manager that is catching up replays all previous unlock keys. If it stopped just after
        locking with one of them, the operator's current key would not unlock it.
        """
        while True:
            try:
                await self._consensus.read_barrier()
            except (NoLeader, Overloaded):  # loading a large snapshot can take a while
                await self._clock.sleep(_RETRY_INTERVAL_S)
            else:
                return

    def _get_cluster_key(self) -> bytes | None:
        """Return the cluster's unlock key, b"" if autolock is off, or None if not yet known."""
        return next((cluster.unlock_key for cluster in self._store.view().clusters), None)

    async def _apply_key(self, key: bytes) -> None:
        """Encrypt this manager's keys with the given unlock key. An empty key disables autolock."""
        if key == self._keys.unlock_key:
            return
        async with self._auto_unlock.change_key(key) if self._auto_unlock else nullcontext():
            await finish_in_thread(self._keys.set_unlock_key, key or None)
        log.info("manager.lock_changed", locked=bool(key))
        self._changed.notify()
        await self._delete_old_keys()

    async def _delete_old_keys(self) -> None:
        """Re-encrypt all records with the newest data key, then delete the older keys."""
        if len(self._keys.ring.data) > 1:
            newest = self._keys.ring.newest_number
            await self._consensus.reseal()
            await finish_in_thread(self._keys.delete_keys_before, newest)

    async def _wait_until_fetched(self, key: bytes) -> None:
        """Wait until a client has received the key, the key is replaced, or the wait times out."""

        async def wait_for_other_key() -> None:
            with self._store.watch(WatchFilter(CLUSTERS)) as changes:
                while self._get_cluster_key() == key:
                    await anext(changes)

        await wait_first(
            self._changed.wait_for(lambda: self._fetched_digest == _digest(key)),
            wait_for_other_key(),
            self._clock.sleep(_KEY_FETCH_TIMEOUT_S),
        )
        await self._clock.sleep(_DELIVERY_DELAY_S)


def _digest(unlock_key: bytes) -> str:
    return kek_digest(unlock_key) if unlock_key else ""


async def unlock_from_file(
    path: Path, unlock: Callable[[str], Awaitable[None]], clock: Clock
) -> None:
    """Poll `--unlock-key-file` until the manager is unlocked. A wrong key is tried only once."""
    last_tried_key = ""
    while True:
        try:
            key = (await asyncio.to_thread(path.read_text, "ascii", "replace")).strip()
        except OSError as error:
            log.info("manager.no_unlock_key", file=str(path), reason=error.strerror)
            key = ""
        if key and key != last_tried_key:
            last_tried_key = key
            try:
                await unlock(key)
            except SwarmNotLocked:
                return
            except SkepError as error:
                log.warning("manager.not_unlocked", file=str(path), reason=error.message)
            else:
                return
        await clock.sleep(_KEY_FILE_POLL_INTERVAL_S)
