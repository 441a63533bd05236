"""Recover from certificates whose dates exclude the present: too early, or too late.

A leader whose clock was ahead has postdated them, or they have expired while the cluster was off.
In both cases a manager serves a copy with other dates, so that the managers elect a leader, and
the nodes can ask it for new certificates. `core/expired.py` says which of them get one.
"""

from __future__ import annotations

import math
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final, Never

import structlog

from manager.ca.core.rotation import request_renewal
from manager.ca.core.signer import SigningCa, find_external_cas, get_signer
from manager.ca.issuer import ExternalIssuer, Issuer
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import IssuanceState, Node
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError
from skep.pki.certificates import is_valid_at, load_certificate, new_csr, parse_identity
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate
from skep.pki.keys import key_from_pem
from skep.process.clock import Clock, read_datetime

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S: Final = 10.0
_EXTERNAL_RETRY_S: Final = 30.0
_COPY_MARGIN: Final = timedelta(minutes=10)  # a copy is replaced before a peer finds it expired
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


class RedatedCredentials:
    """A manager's copy of its certificate, with the same key. It is never stored."""

    def __init__(self, issuer: Issuer, external_issuer: ExternalIssuer, clock: Clock) -> None:
        self._issuer = issuer
        self._external_issuer = external_issuer
        self._clock = clock
        self._original: Credentials | None = None
        self._copy: Credentials | None = None
        self._next_request_s = -math.inf

    async def choose(self, view: View, stored: Credentials) -> Credentials:
        """Return the stored credentials if they are valid now, or else a copy if a CA signs one."""
        now = read_datetime(self._clock)
        if stored is not self._original:
            self._original, self._copy = stored, None
        if is_valid_at(load_certificate(stored.chain), now):
            return stored
        if self._copy is None or not _lasts(self._copy.chain, now):
            for cluster in view.clusters:
                if (chain := await self._sign(cluster, stored, now)) and _lasts(chain, now):
                    log.warning("certificate.redated")
                    self._copy = replace(stored, chain=chain)
        return self._copy or stored

    async def _sign(self, cluster: Cluster, stored: Credentials, now: datetime) -> bytes:
        root, config = cluster.root, cluster.spec.CAConfig
        for signer in (get_signer(root), SigningCa(root.certificate, root.key)):
            start = _read_start(signer.certificate.encode())
            if signer.key and start is not None and start <= now:
                return self._issuer.redate(signer, stored.chain, now)
        signer = get_signer(root)
        cas = find_external_cas(signer.certificate, config.ExternalCAs, root.certificate)
        if not cas or self._clock.now_s() < self._next_request_s:
            return b""
        self._next_request_s = self._clock.now_s() + _EXTERNAL_RETRY_S
        csr = new_csr(key_from_pem(stored.key))
        identity = parse_identity(load_certificate(stored.chain))
        try:
            chain = await self._external_issuer.issue(cas, signer.certificate, csr, identity)
        except SkepError as error:
            log.warning("certificate.not_redated", error=error.message)
            return b""
        return chain + signer.cross_signed.encode()


def _lasts(chain: bytes, now: datetime) -> bool:
    leaf = load_certificate(chain)
    return is_valid_at(leaf, now) and is_valid_at(leaf, now + _COPY_MARGIN)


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
