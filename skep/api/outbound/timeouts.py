"""Timeouts for outbound HTTP requests."""

from __future__ import annotations

from typing import Final

CONNECT_TIMEOUT_S: Final = 15
READ_TIMEOUT_S: Final = 60
"""Idle timeout of a transfer, such as a layer or a download. Transfers have no total timeout."""

CALL_TIMEOUT_S: Final = 10
"""Total timeout of a background call that can be retried: Vault, Prometheus, webhooks."""

SHORT_CALL_TIMEOUT_S: Final = 5
"""Total timeout of a call that blocks a client's request: a provider's keys, an external CA."""

ACME_TIMEOUT_S: Final = 15
LOGIN_TIMEOUT_S: Final = 30
TUF_TIMEOUT_S: Final = 4

DNS_ZONE_TIMEOUT_S: Final = 120
"""Total timeout of a change to a DNS zone. Some providers answer only once they have applied it."""

PROBE_TIMEOUT_S: Final = 3
"""Timeout of the DNS lookup and connection that test whether a server is directly reachable."""
