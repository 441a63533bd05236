"""Compute digests that may appear in logs although they cover secret values."""

from __future__ import annotations

import hmac

from manager.state.core.transaction import Transaction


def compute_keyed_digest(tx: Transaction, content: bytes) -> str:
    """Return an HMAC under a key of the managers, so that a reader cannot test guesses offline."""
    key = "".join(cluster.root.key or cluster.root.manager_token for cluster in tx.clusters)
    return hmac.new(key.encode(), content, "sha256").hexdigest()
