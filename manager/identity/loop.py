"""Create, activate and remove signing keys on schedule."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from manager.identity.core.keyring import (
    KeyAction,
    KeyStep,
    activate_key,
    hold_key,
    iter_key_steps,
    publish_key,
)
from manager.identity.keys import generate_key
from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.state.core.tables import CLUSTERS, SIGNING_KEYS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.signing_key import SigningKey
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.core.features import IDENTITY
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

CheckKey = Callable[[SigningKey], Awaitable[str]]
"""Returns why the cluster could not log in to its Vault with a key, or ""."""

# Wake up at least this often, to notice jumps of the wall clock and to recheck a key on hold.
_MAX_SLEEP_S: Final = 60.0


class SigningKeyLoop(StatelessController):
    """Runs each step of the key rotation schedule (`core/keyring.py`) when it is due."""

    def __init__(self, store: ReplicatedStore, clock: Clock, check_key: CheckKey) -> None:
        self._store = store
        self._clock = clock
        self._check_key = check_key

    async def run(self) -> None:
        """Rotate keys until cancelled."""
        await run_controller(
            self, self._store, self._clock, WatchFilter(CLUSTERS), WatchFilter(SIGNING_KEYS)
        )

    async def reconcile(self) -> float:
        """Run the key rotation steps that are due; return the seconds until the next check."""
        view = self._store.view()
        steps = list(iter_key_steps(view))
        if not steps:
            return NEVER
        for step in steps:
            if step.due_ns <= self._store.now_ns() and view.schema >= IDENTITY.schema:
                await self._run_step(step)
        return _MAX_SLEEP_S

    async def _run_step(self, step: KeyStep) -> None:
        key = step.key or await generate_key()
        reason = await self._check_key(key) if step.action is KeyAction.ACTIVATE else ""
        if reason and reason == key.hold_reason:
            return

        def change(tx: Transaction) -> None:
            if step not in iter_key_steps(tx):  # a command has changed the keys meanwhile
                return
            match step.action:
                case KeyAction.PUBLISH:
                    publish_key(tx, key)
                case KeyAction.ACTIVATE if reason:
                    hold_key(tx, key.id, reason)
                case KeyAction.ACTIVATE:
                    activate_key(tx, key.id)
                case KeyAction.REMOVE:
                    tx.signing_keys.remove(key.id)

        await self._store.update(change)
        if reason:
            log.warning("signing_key.held", key_id=key.id, reason=reason)
        else:
            log.info("signing_key.changed", key_id=key.id, action=step.action.name.lower())
