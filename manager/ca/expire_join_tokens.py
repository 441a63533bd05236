"""Replace and remove join tokens as they expire."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.ca.core.tokens import find_next_change_ns, get_ttl_ns, renew_tokens
from manager.ca.issuer import Issuer
from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.state.core.tables import CLUSTERS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import RootCA
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.core.features import get_schema
from skep.api.labels.table.cluster import JOIN_TOKEN_TTL
from skep.process.clock import Clock

# Wake up at least this often, because the wall clock may jump while the loop sleeps.
_MAX_SLEEP_S: Final = 60.0


class JoinTokenLoop(StatelessController):
    """Renews join tokens when one is due for renewal, or when the cluster changes."""

    def __init__(self, store: ReplicatedStore, clock: Clock, issuer: Issuer) -> None:
        self._store = store
        self._clock = clock
        self._issuer = issuer

    async def run(self) -> None:
        """Renew tokens until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(CLUSTERS))

    async def reconcile(self) -> float:
        """Renew the tokens that are due; return the seconds until the next check."""
        view = self._store.view()
        cluster = next(iter(view.clusters), None)
        if cluster is None or (get_ttl_ns(cluster) is None and not cluster.root.expiring_tokens):
            return NEVER
        if view.schema < get_schema(JOIN_TOKEN_TTL):
            return _MAX_SLEEP_S
        root, ttl_ns = await self._store.update(partial(self._renew, cluster_id=cluster.id))
        if ttl_ns is None:
            return NEVER
        delay_s = (find_next_change_ns(root, ttl_ns) - self._store.now_ns()) / 1e9
        return min(max(delay_s, 0), _MAX_SLEEP_S)

    def _renew(self, tx: Transaction, cluster_id: str) -> tuple[RootCA, int | None]:
        cluster = tx.clusters.require(cluster_id)
        ttl_ns = get_ttl_ns(cluster)
        new_token = partial(self._issuer.new_token, cluster.root.certificate)
        root = renew_tokens(cluster.root, ttl_ns, tx.now_ns, new_token)
        if root != cluster.root:
            tx.clusters.update(replace(cluster, root=root))
        return root, ttl_ns
