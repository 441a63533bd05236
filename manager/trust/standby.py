"""Keep the leader's verifier of keyless signatures ready while the trust policy needs it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from manager.loops.on_demand import wait_for_object
from manager.state.core.tables import CLUSTERS
from manager.state.objects.cluster import Cluster
from manager.state.replicated_store import ReplicatedStore
from skep.process.tasks import wait_first


async def run_verifier_standby(
    store: ReplicatedStore, keep_ready: Callable[[], Awaitable[None]]
) -> None:
    """Run `keep_ready` whenever the policy has a keyless signer, and cancel it otherwise."""
    while True:
        await wait_for_object(store, CLUSTERS, _has_keyless_signer)
        await wait_first(
            keep_ready(),
            wait_for_object(store, CLUSTERS, lambda cluster: not _has_keyless_signer(cluster)),
        )


def _has_keyless_signer(cluster: Cluster) -> bool:
    return cluster.trust_policy is not None and cluster.trust_policy.has_keyless_signer
