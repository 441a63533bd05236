"""Remove expired credentials from the store. Nodes refuse them whether or not they are removed."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.access.logins.core.credentials import remove_credentials
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

INTERVAL_S: Final = 300.0


async def remove_expired_credentials(store: ReplicatedStore, clock: Clock) -> None:
    """Remove expired credentials at regular intervals, until cancelled."""
    while True:
        now_s = store.now_ns() // SECOND_NS
        credentials = (stored.credential for stored in store.view().credentials.scan())
        if expired := [credential for credential in credentials if credential.Expires <= now_s]:
            await store.batch(partial(remove_credentials, credentials=[c]) for c in expired)
        await clock.sleep(INTERVAL_S)
