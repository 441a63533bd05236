"""Limit the rate of failed logins, by the client's address.

An address with recent failures must wait for a time slot before each attempt is checked.
Only a failure consumes the slot. This slows down guessing, while a valid credential from the same
address is delayed rather than locked out.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv6Address
from typing import Final

from skep.api.errors import TooManyFailures

BURST: Final = 10
INTERVAL_S: Final = 6.0
SLOT_S: Final = 0.1
MAX_WAIT_S: Final = 5.0
MAX_ADDRESSES: Final = 10_000


@dataclass(slots=True)
class _FailureBucket:
    empty_at_s: float
    next_slot_s: float


class FailureLimiter:
    """A leaky bucket for each address: `BURST` failures at once, then one every `INTERVAL_S`.

    Until its bucket is empty, an address gets one time slot every `SLOT_S`. Times are monotonic.
    """

    def __init__(self) -> None:
        self._buckets: OrderedDict[str, _FailureBucket] = OrderedDict()

    def __len__(self) -> int:
        return len(self._buckets)

    def reserve_attempt(self, address: str, now_s: float) -> float:
        """Return the seconds until an attempt may be checked. Errors: TooManyFailures."""
        bucket = self._buckets.get(to_client_network(address))
        if bucket is None or bucket.empty_at_s <= now_s:
            return 0
        wait_s = max(bucket.next_slot_s - now_s, 0)
        if wait_s > MAX_WAIT_S:
            raise TooManyFailures("other attempts from this address are waiting", math.ceil(wait_s))
        bucket.next_slot_s = now_s + wait_s + SLOT_S
        return wait_s

    def release_attempt(self, address: str) -> None:
        """Release the time slot reserved by an attempt that did not fail authentication."""
        if (bucket := self._buckets.get(to_client_network(address))) is not None:
            bucket.next_slot_s -= SLOT_S

    def count_failure(self, address: str, reason: str, now_s: float) -> None:
        """Count a failure. Errors: TooManyFailures if it exceeds the limit."""
        key = to_client_network(address)
        bucket = self._buckets.setdefault(key, _FailureBucket(now_s, now_s))
        self._buckets.move_to_end(key)
        if len(self._buckets) > MAX_ADDRESSES:
            self._buckets.popitem(last=False)
        wait_s = bucket.empty_at_s - now_s - (BURST - 1) * INTERVAL_S
        if wait_s > 0:
            raise TooManyFailures(reason, math.ceil(wait_s))
        bucket.empty_at_s = max(bucket.empty_at_s, now_s) + INTERVAL_S


def to_client_network(address: str) -> str:
    """Return the rate-limit key: an IPv4 address, or an IPv6 /64, since a client may own a /64."""
    with suppress(ValueError):
        parsed = IPv6Address(address)
        return str(parsed.ipv4_mapped or parsed.packed[:8].hex())
    return address
