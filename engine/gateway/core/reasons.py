"""The gateway's reasons for answering or ending a request itself, in the words of the access log.

A rule that answers a request first runs `http-request set-var(txn.reason) str(WORD)`. WORD has only
lower-case letters and hyphens, and a row in `REASONS`.
"""

from __future__ import annotations

from typing import Final

REASONS: Final = {
    "unknown-host": "no service has this host name and path",
    "malformed-request": "the request has an invalid header name, version or URL",
    "health-check": "answered a balancer's health check",
    "dot-segment": "the path has a .. segment",
    "https-redirect": "redirected to HTTPS",
    "acme-challenge": "answered an ACME challenge",
    "route-removed": "the route was removed",
}
"""The sentence for each value of `txn.reason`."""

PLANNED_REASONS: Final = ("maintenance",)
"""The reasons whose answers are not errors, even with a 5xx status."""
