"""Ask a daemon for the problems that it sees itself."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from skep.api.types.overview import Finding, NodeDiagnosis
from skep.client.connection.api_client import ApiClient, ErrorResponse

_TIMEOUT_S: Final = 20.0


def fetch_node_problems(api: ApiClient, *, probes_paths: bool) -> list[Finding]:
    """Return a node's problems; none from release 0.3.0, or from a manager without an engine."""
    query = {"probe": 1 if probes_paths else None}
    try:
        return api.get("/skep/health", NodeDiagnosis, query=query, timeout_s=_TIMEOUT_S).Problems
    except ErrorResponse as error:
        if error.http_status in (HTTPStatus.NOT_FOUND, HTTPStatus.NOT_IMPLEMENTED):
            return []
        raise
