"""Prometheus gauges of the quorum, nodes that are down, and the cluster's own certificates.

Healthy nodes add no series, so a large cluster's scrape stays small.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from manager.raft.core.managers import RaftMember
from manager.reporting.metrics import Gauge
from manager.state.core.query import View
from manager.state.queries.node_status import is_up
from skep.pki.certificates import load_certificate
from skep.pki.errors import BadCertificate


class _ValidityPeriod(NamedTuple):
    start_s: float
    end_s: float

    def compute_used_ratio(self, now_ns: int) -> float:
        return (now_ns / 1e9 - self.start_s) / max(self.end_s - self.start_s, 1)


def build_quorum_gauges(members: Sequence[RaftMember]) -> list[Gauge]:
    """Return the number of voters; on a leader that knows it, also of the reachable ones."""
    reachable = [member.is_reachable for member in members if not member.is_learner]
    gauges = [Gauge("skep_raft_voters", "Managers that vote.", [((), len(reachable))])]
    if reachable and None not in reachable:
        help_text = "Voters that the leader has heard from recently, itself included."
        gauges.append(Gauge("skep_raft_reachable_voters", help_text, [((), reachable.count(True))]))
    return gauges


def build_down_node_gauge(view: View) -> Gauge:
    """Return a sample for each node that is down."""
    values = [
        ((node.display_name, node.id, str(node.spec.Availability)), 1)
        for node in view.nodes.scan()
        if not is_up(node)
    ]
    labels = ("node", "node_id", "availability")
    return Gauge("skep_node_down", "1 for a node that is down.", values, labels)


def build_ca_gauges(view: View, now_ns: int) -> list[Gauge]:
    """Return the root's expiry, and the node whose certificate has used most of its lifetime."""
    roots = [
        ((), period.end_s)
        for cluster in view.clusters
        if (period := _read_validity(cluster.root.certificate.encode()))
    ]
    nodes = [
        ((node.display_name,), period.compute_used_ratio(now_ns))
        for node in view.nodes.scan()
        if is_up(node) and (period := _read_validity(node.certificate.certificate))
    ]
    return [
        Gauge("skep_root_certificate_end_timestamp_seconds", "Expiry of the root CA.", roots),
        Gauge(
            "skep_oldest_node_certificate_used_ratio",
            "The largest part of its lifetime that the certificate of a live node has used.",
            [max(nodes, key=lambda sample: (sample[1], sample[0]))] if nodes else [],
            ("node",),
        ),
    ]


@lru_cache(maxsize=16_384)
def _read_validity(pem: bytes) -> _ValidityPeriod | None:
    try:
        certificate = load_certificate(pem)
    except BadCertificate:  # none has been issued yet
        return None
    return _ValidityPeriod(
        certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
    )
