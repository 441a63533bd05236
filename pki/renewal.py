"""The time to renew a node's certificate: about half its life, spread over the nodes."""

from __future__ import annotations

from datetime import datetime, timedelta

# Certificates are valid from before their creation, for slow clocks; that time does not count.
_BACKDATE = timedelta(hours=1)
_EARLIEST = 0.5
_SPREAD = 0.3


def renewal_time(first: datetime, last: datetime, chance: float) -> datetime:
    """Return when to renew a certificate with these dates: after 50 to 80 % of its life.

    For short lives, the time before its creation counts as at most a third of the total.
    """
    whole = last - first
    begin = first + min(_BACKDATE, whole / 3)
    return begin + (last - begin) * (_EARLIEST + _SPREAD * chance)
