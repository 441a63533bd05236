"""Create and rotate the IPsec keys of encrypted overlay networks."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import structlog

from manager.allocator.core.network_keys import (
    KEYRING_SIZE,
    NEVER_NS,
    compute_next_rotation_ns,
    is_encrypted,
    rotate_keys,
)
from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.state.core.query import View
from manager.state.core.tables import CLUSTERS, NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

# Wake up regularly, because the wall clock may jump while the loop sleeps.
_MAX_SLEEP_S = 60.0


class NetworkKeyLoop(StatelessController):
    """The control loop that rotates the IPsec keys on schedule.

    `now_ns` returns the wall-clock time, and `new_secret` returns the random bytes of a new key.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        new_secret: Callable[[], bytes],
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._new_secret = new_secret

    async def run(self) -> None:
        """Rotate keys until cancelled."""
        await run_controller(
            self, self._store, self._clock, WatchFilter(NETWORKS), WatchFilter(CLUSTERS)
        )

    async def reconcile(self) -> float:
        """Rotate the keys if a rotation is due; return the seconds until the next check."""
        view = self._store.view()
        cluster = next(iter(view.clusters), None)
        if cluster is None:
            return NEVER
        remaining_s = _seconds_until_due(
            cluster, self._now_ns(), is_needed=_has_encrypted_network(view)
        )
        if remaining_s > 0:
            return min(remaining_s, _MAX_SLEEP_S) if remaining_s != NEVER else NEVER
        await self._rotate(is_overused=False)
        return 0.0

    async def renew(self) -> None:
        """Rotate early because a node has exhausted its key, unless the keys have just changed."""
        await self._rotate(is_overused=True)

    async def _rotate(self, *, is_overused: bool) -> None:
        secrets = [self._new_secret() for _ in range(KEYRING_SIZE)]
        key_clock = await self._store.update(
            lambda tx: _rotate_if_due(tx, secrets, is_overused=is_overused)
        )
        log.info("network_keys.changed", clock=key_clock, is_worn=is_overused)


def _rotate_if_due(tx: Transaction, secrets: Sequence[bytes], *, is_overused: bool) -> int:
    """Rotate the keys if a rotation is due; return the keyring's logical (Lamport) clock."""
    cluster = next(iter(tx.clusters))
    is_needed = _has_encrypted_network(tx)
    if _seconds_until_due(cluster, tx.now_ns, is_needed=is_needed, is_overused=is_overused) <= 0:
        cluster = rotate_keys(cluster, tx.now_ns, secrets, is_needed=is_needed)
        tx.clusters.update(cluster)
    return cluster.network_key_clock


def _seconds_until_due(
    cluster: Cluster, now_ns: int, *, is_needed: bool, is_overused: bool = False
) -> float:
    at_ns = compute_next_rotation_ns(cluster, is_needed=is_needed, is_overused=is_overused)
    return NEVER if at_ns == NEVER_NS else (at_ns - now_ns) / SECOND_NS


def _has_encrypted_network(state: View | Transaction) -> bool:
    return any(is_encrypted(network) for network in state.networks)
