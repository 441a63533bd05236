"""The time-outs of outbound calls."""

from __future__ import annotations

from typing import Final

CONNECT_TIMEOUT_S: Final = 15
READ_TIMEOUT_S: Final = 60
"""The longest pause in a transfer, such as a layer or a download. A transfer has no total limit."""

CALL_TIMEOUT_S: Final = 10
"""A whole call that a loop makes and can repeat: Vault, Prometheus, webhooks."""

SHORT_CALL_TIMEOUT_S: Final = 5
"""A whole call for which a client's request waits: a provider's keys, an external CA."""

ACME_TIMEOUT_S: Final = 15
LOGIN_TIMEOUT_S: Final = 30
TUF_TIMEOUT_S: Final = 4

PROBE_TIMEOUT_S: Final = 3
"""The lookup and the connection that show whether a server is reachable without the proxy."""
