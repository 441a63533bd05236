"""Generate secret values on request, and run the leader's loop that renews them on schedule."""

from __future__ import annotations

import asyncio
from functools import partial
from secrets import token_bytes
from typing import Final

import structlog
from msgspec.structs import replace

from manager.loops.controller import NEVER, isolate, run_controller
from manager.secrets.core.expiry import inherit_labels
from manager.secrets.core.versions import make_current
from manager.secrets.distribute import distribute_version
from manager.secrets.generate.core.renewals import compute_renewal_ns, describe_renewal_blocker
from manager.secrets.generate.core.settings import (
    RandomBytes,
    generate_value,
    is_generated,
    parse_settings,
)
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.secret import Secret
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.principal import SYSTEM
from skep.api.errors import SkepError
from skep.api.ids import new_object_id
from skep.api.types.deploys.contents import Cause
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_BATCH_SIZE: Final = 50
_RETRY_NS: Final = 5 * SECOND_NS
# Timers use the monotonic clock. Wake up regularly to detect wall-clock jumps.
_MAX_SLEEP_S: Final = 60.0


async def fetch_random_value(_env: object, secret: Secret) -> bytes:
    """Return a new value in a generated secret's format. Errors: InvalidSpec."""
    return generate_value(parse_settings(secret.spec).value, token_bytes)


class RenewalLoop:
    """Creates a new version of each generated secret when its renewal is due."""

    def __init__(self, store: ReplicatedStore, clock: Clock, random_bytes: RandomBytes) -> None:
        self._store = store
        self._clock = clock
        self._random_bytes = random_bytes
        self._next_attempt_ns: dict[str, int] = {}
        self._logged_reasons: dict[str, str] = {}

    async def run(self) -> None:
        """Renew secrets until cancelled."""
        generated = WatchFilter(SECRETS, where=lambda secret: is_generated(secret.spec))
        await run_controller(self, self._store, self._clock, generated)

    def resync(self, view: View) -> None:
        """Read all schedules."""
        self._next_attempt_ns, self._logged_reasons = {}, {}
        for secret in view.secrets.scan():
            self._schedule(secret.id)

    def on_event(self, event: StoreEvent) -> None:
        """Read the schedule of a changed secret."""
        self._schedule(event.object.id)

    async def reconcile(self) -> float:
        """Renew the secrets that are due; return the delay in seconds until the next renewal."""
        now_ns = self._store.now_ns()
        due_ids = [id_ for id_, time_ns in self._next_attempt_ns.items() if time_ns <= now_ns]
        # Concurrent changes share a log entry, so a service with several secrets restarts once.
        await asyncio.gather(*map(self._renew, due_ids[:_BATCH_SIZE]))
        if not self._next_attempt_ns:
            return NEVER
        return min((min(self._next_attempt_ns.values()) - self._store.now_ns()) / 1e9, _MAX_SLEEP_S)

    def _schedule(self, secret_id: str) -> None:
        secret = self._store.view().secrets.get(secret_id)
        if secret is not None and (due_ns := compute_renewal_ns(secret)):
            self._next_attempt_ns[secret_id] = due_ns
        else:
            self._next_attempt_ns.pop(secret_id, None)
            self._logged_reasons.pop(secret_id, None)

    async def _renew(self, secret_id: str) -> None:
        self._next_attempt_ns[secret_id] = self._store.now_ns() + _RETRY_NS
        reason = ""
        with isolate("secret", secret_id):
            try:
                reason = await self._store.update(partial(self._renew_if_due, secret_id))
            except SkepError as error:
                reason = error.message
        if reason and reason != self._logged_reasons.get(secret_id):
            self._logged_reasons[secret_id] = reason
            log.warning("secret.not_renewed", secret_id=secret_id, reason=reason)

    def _renew_if_due(self, secret_id: str, tx: Transaction) -> str:
        """Store a new version if the renewal is still due. Return the reason if it is blocked."""
        secret = tx.secrets.get(secret_id)
        if secret is None or not 0 < compute_renewal_ns(secret) <= tx.now_ns:
            return ""
        if blocker := describe_renewal_blocker(tx, secret):
            return blocker
        value = generate_value(parse_settings(secret.spec).value, self._random_bytes)
        new = Secret(id=new_object_id(), spec=replace(secret.spec, Data=value))
        labels, author = inherit_labels(secret.spec.Labels, {}), SYSTEM.author
        current = make_current(tx, SECRETS, new, labels, author=author, cause=Cause.GENERATED)
        distribute_version(tx, current, author, is_new=True)
        return ""
