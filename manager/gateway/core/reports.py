"""The latest report of each node's gateway. The leader keeps them in memory."""

from __future__ import annotations

from api.types.gateway import GatewayReport


class GatewayReports:
    """Reports by node, for one term of leadership."""

    def __init__(self) -> None:
        self.latest: dict[str, GatewayReport] = {}

    def add(self, node_id: str, report: GatewayReport) -> None:
        """Record a node's report."""
        self.latest[node_id] = report
