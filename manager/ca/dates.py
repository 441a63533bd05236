"""Recover from postdated certificates, which a leader has signed while its clock was ahead.

Such a certificate is not valid yet, so its node could not even connect to renew it.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final, Never

from manager.ca.core.rotation import request_renewal
from manager.ca.core.signer import get_signer
from manager.ca.issuer import Issuer
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.node import IssuanceState, Node
from manager.state.replicated_store import ReplicatedStore
from skep.pki.certificates import load_certificate
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate
from skep.process.clock import Clock, read_datetime

_CHECK_INTERVAL_S: Final = 10.0
_VALID_SINCE_KEY: Final = "certificates valid since"


class PostdatedNodes:
    """Finds the nodes whose last certificate is not valid yet. It parses each one only once."""

    def __init__(self) -> None:
        self._starts: dict[bytes, datetime | None] = {}

    def find(self, view: View, now: datetime) -> list[Node]:
        """Return these nodes. While no node changes, an empty result needs no second scan."""
        memo = view.get_memo(NODES, "")
        if (valid_since := memo.get(_VALID_SINCE_KEY)) is not None and valid_since <= now:
            return []
        known, self._starts, found = self._starts, {}, []
        for node in view.nodes.scan():
            chain = node.certificate.certificate
            start = self._starts[chain] = known.get(chain) or _read_start(chain)
            if start is not None and start > now:
                found.append(node)
        if not found:
            memo[_VALID_SINCE_KEY] = now
        return found


def _read_start(chain: bytes) -> datetime | None:
    try:
        return load_certificate(chain).not_valid_before_utc
    except BadCertificate:
        return None


def compute_min_validity_ns(node: Node, now_ns: int) -> int:
    """Return how long a node's next certificate must last, if its last one is not valid yet.

    The present time may be the wrong one, and its correction must not expire the new certificate.
    """
    chain = node.certificate.certificate
    if (start := _read_start(chain)) is None or start.timestamp() * 1e9 <= now_ns:
        return 0
    return int(load_certificate(chain).not_valid_after_utc.timestamp() * 1e9) - now_ns


def is_postdated(credentials: Credentials, now: datetime) -> bool:
    """Return whether a certificate is not valid yet."""
    return load_certificate(credentials.chain).not_valid_before_utc > now


def backdate_credentials(
    issuer: Issuer, view: View, credentials: Credentials, now: datetime
) -> Credentials | None:
    """Return a manager's credentials, valid from now on; None if its root cannot sign that."""
    for cluster in view.clusters:
        signer = get_signer(cluster.root)
        start = _read_start(signer.certificate.encode())
        if signer.key and start is not None and start <= now:
            return replace(credentials, chain=issuer.backdate(signer, credentials.chain, now))
    return None


async def renew_postdated_certificates(store: ReplicatedStore, clock: Clock) -> Never:
    """Ask nodes to renew postdated certificates. Those up to 0.4.0 do not notice them."""
    postdated = PostdatedNodes()
    while True:
        await clock.sleep(_CHECK_INTERVAL_S)
        if store.clock.may_sign:
            for node in postdated.find(store.view(), read_datetime(clock)):
                if node.certificate.state is IssuanceState.ISSUED:
                    await store.update(partial(_request_renewal, node))


def _request_renewal(seen: Node, tx: Transaction) -> None:
    if (node := tx.nodes.get(seen.id)) is not None and node.certificate == seen.certificate:
        tx.nodes.update(request_renewal(node))
