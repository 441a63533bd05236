"""Limit the rate of failed logins, by the client's address.

Only failures are limited. A valid credential is accepted from any address at any time, so a client
cannot lock out others who share its address.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from contextlib import suppress
from ipaddress import IPv6Address
from typing import Final

from api.errors import TooManyFailures

BURST: Final = 10
INTERVAL_S: Final = 6.0
MAX_ADDRESSES: Final = 10_000


class FailureLimiter:
    """A leaky bucket for each address: `BURST` failures at once, then one every `INTERVAL_S`."""

    def __init__(self) -> None:
        self._empty_at_s: OrderedDict[str, float] = OrderedDict()

    def __len__(self) -> int:
        return len(self._empty_at_s)

    def count_failure(self, address: str, reason: str, now_s: float) -> None:
        """Count a failure at a monotonic time. Errors: TooManyFailures if it exceeds the limit."""
        key = to_client_network(address)
        empty_at_s = max(self._empty_at_s.pop(key, now_s), now_s)
        wait_s = empty_at_s - now_s - (BURST - 1) * INTERVAL_S
        self._empty_at_s[key] = empty_at_s if wait_s > 0 else empty_at_s + INTERVAL_S
        if len(self._empty_at_s) > MAX_ADDRESSES:
            self._empty_at_s.popitem(last=False)
        if wait_s > 0:
            raise TooManyFailures(reason, math.ceil(wait_s))


def to_client_network(address: str) -> str:
    """Return an IPv4 address, or the /64 of an IPv6 address, all of which one client may own."""
    with suppress(ValueError):
        parsed = IPv6Address(address)
        return str(parsed.ipv4_mapped or parsed.packed[:8].hex())
    return address
