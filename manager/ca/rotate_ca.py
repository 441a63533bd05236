"""Root CA rotation: ask nodes to renew their certificates, and finish once all have done so."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import lru_cache

import structlog
from msgspec.structs import replace

from manager.ca.change import complete_rotation
from manager.ca.core.rotation import RotationProgress, compute_progress, request_renewal
from manager.ca.core.signer import get_signer
from manager.ca.issuer import Issuer
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import CLUSTERS, NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster, RootCA
from manager.state.objects.node import Node
from manager.state.refs import get_cluster
from manager.state.replicated_store import ReplicatedStore
from skep.pki.certificates import tls_info
from skep.process.time_slice import iter_batches

log = structlog.get_logger(__name__)

# Changes are batched for this long, since every node is updated during a rotation.
_DEBOUNCE_S = 0.1
_CACHE_SIZE = 20_000
# Nodes are checked in batches, since each may need a signature verification.
_NODES_PER_CHECK = 50


class RootRotationLoop:
    """Drives a root rotation. Checks all nodes once, and afterwards only changed nodes."""

    def __init__(self, store: ReplicatedStore, issuer: Issuer) -> None:
        self._store = store
        self._issuer = issuer
        self._has_issued = lru_cache(maxsize=_CACHE_SIZE)(issuer.has_issued)
        self._root: RootCA | None = None
        self._pending_nodes: set[str] = set()

    async def run(self) -> None:
        """Watch for root rotations and drive them to completion, until cancelled."""
        while True:
            with (
                suppress(LaggedBehind),
                self._store.watch(WatchFilter(CLUSTERS), WatchFilter(NODES)) as changes,
            ):
                self._root = None
                await self.reconcile(())
                async for events in changes:
                    await asyncio.sleep(_DEBOUNCE_S)
                    later_events = (event for batch in iter(changes.poll, []) for event in batch)
                    changed_ids = {
                        event.object.id for event in (*events, *later_events) if _is_relevant(event)
                    }
                    if changed_ids:
                        await self.reconcile(changed_ids)

    async def reconcile(self, changed_node_ids: Iterable[str]) -> None:
        """Advance the rotation after the nodes in `changed_node_ids`, or the root CA, have changed.

        Does nothing if no rotation is in progress and the root has signed all node certificates.
        """
        view = self._store.view()
        cluster = next(iter(view.clusters), None)
        if cluster is None:
            return
        root = cluster.root
        if root != self._root:
            self._root, self._pending_nodes = root, set()
            nodes = list(view.nodes)
        else:
            nodes = list(filter(None, map(view.nodes.get, changed_node_ids)))
            self._pending_nodes.difference_update(changed_node_ids)
        ids_to_renew: list[str] = []
        async for batch in iter_batches(nodes, _NODES_PER_CHECK):
            progress = self._check_progress(batch, root)
            self._pending_nodes.update(progress.pending_ids)
            ids_to_renew += progress.ids_to_renew
        if ids_to_renew:
            log.info("rotation.asking", nodes=len(ids_to_renew))
            await self._store.batch(
                self._build_renewal_change(node_id, root) for node_id in ids_to_renew
            )
        elif root.rotation is not None and not self._pending_nodes:
            await self._finish(root)

    def _build_renewal_change(self, node_id: str, root: RootCA) -> Callable[[Transaction], None]:
        certificate = get_signer(root).certificate

        def change(tx: Transaction) -> None:
            node = tx.nodes.get(node_id)
            if node is not None and not self._is_signed_by(certificate, node):
                tx.nodes.update(request_renewal(node))

        return change

    async def _finish(self, root: RootCA) -> None:
        new_root = complete_rotation(self._issuer, root)

        def change(tx: Transaction) -> bool:
            cluster = get_cluster(tx.clusters)
            can_finish = (
                cluster.root == root and not self._check_progress(tx.nodes, root).pending_ids
            )
            if can_finish:
                tx.clusters.update(replace(cluster, root=new_root))
            return can_finish

        if await self._store.update(change):
            log.info("rotation.finished", digest=new_root.digest)

    def _check_progress(self, nodes: Iterable[Node], root: RootCA) -> RotationProgress:
        certificate = get_signer(root).certificate
        key = tls_info(certificate.encode()).CertIssuerPublicKey
        return compute_progress(nodes, key, lambda node: self._is_signed_by(certificate, node))

    def _is_signed_by(self, root_certificate: str, node: Node) -> bool:
        """Return whether a root signed a node's certificate; results are cached."""
        chain = node.certificate.certificate
        return bool(chain) and self._has_issued(root_certificate, chain)


def _is_relevant(event: StoreEvent) -> bool:
    """Return whether an event changes the root CA, or a node's certificate or reported issuer."""
    old, new = event.old, event.object
    if isinstance(new, Cluster):
        return old is None or old.root != new.root
    # Ignore a new node until it registers and reports its issuer, which avoids a signature check.
    return event.action is Action.REMOVE or (
        old is not None
        and (old.certificate != new.certificate or old.description != new.description)
    )
