"""The observations of a leader that has just heard from every node and manager."""

from manager.health.core.evidence import Evidence
from manager.monitoring.overview.core.observations import Observations


def observe(view, **fields):
    """Return fresh observations of all nodes of a view; `fields` override the defaults."""
    node_ids = [node.id for node in view.unfiltered.nodes]
    defaults = {
        "has_leader": True,
        "voters": [],
        "gateway_reports": {},
        "member_ids": node_ids,
        "evidence": dict.fromkeys(node_ids, Evidence(0, 0, period_s=4)),
    }
    return Observations(**defaults | fields)
