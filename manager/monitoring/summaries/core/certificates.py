"""Find the cluster's certificates that are nearest to expiry, for the cluster summary."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, TypeAlias

from manager.gateway.core.status import get_served_certificates
from manager.secrets.core.expiry import find_earliest_validity, get_expiry
from manager.secrets.core.usage import iter_certificate_uses
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import is_older_version
from skep.api.types.summaries import CertificateExpiry
from skep.process.times import to_api_time

_MAX_LISTED: Final = 5

_Expiry: TypeAlias = tuple[int, str, str]
"""A certificate's expiry time in nanoseconds, its kind and its name."""

_find_validity: Final = lru_cache(maxsize=16_384)(find_earliest_validity)


def list_earliest_expiries(view: View, secrets: Iterable[Secret]) -> list[CertificateExpiry]:
    """Return the certificates that expire first; `secrets` are the user's visible secrets."""
    return [
        CertificateExpiry(Kind=kind, Name=name, ExpiresAt=to_api_time(end_ns))
        for end_ns, kind, name in heapq.nsmallest(_MAX_LISTED, _iter_expiries(view, secrets))
    ]


def _iter_expiries(view: View, secrets: Iterable[Secret]) -> Iterator[_Expiry]:
    for cluster in view.clusters:
        if validity := _find_validity(cluster.root.certificate.encode()):
            yield validity[1], "root", "swarm-ca"
    memo = view.get_memo(NODES, "")
    if "first_expiry" not in memo:
        memo["first_expiry"] = heapq.nsmallest(1, _iter_node_expiries(view))
    yield from memo["first_expiry"]
    for host, served in get_served_certificates(view).items():
        yield served.bundle.not_after_ns, "gateway", host
    served_ids = {id_ for id_, _ in iter_certificate_uses(view)}
    for secret in secrets:
        if secret.is_internal or is_older_version(secret) or secret.id in served_ids:
            continue
        if (expiry := get_expiry(secret)) and expiry.is_certificate:
            yield expiry.end_ns, "secret", secret.spec.Name


def _iter_node_expiries(view: View) -> Iterator[_Expiry]:
    for node in view.nodes.scan():
        if validity := _find_validity(node.certificate.certificate):
            yield validity[1], "node", node.display_name
