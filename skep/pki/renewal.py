"""When to renew a node's certificate: after about half its lifetime, with jitter."""

from __future__ import annotations

from datetime import datetime, timedelta

# Certificates are backdated to tolerate clock skew; that period is not counted as lifetime.
_BACKDATE = timedelta(hours=1)
_MIN_LIFETIME_FRACTION = 0.5
_JITTER_FRACTION = 0.3


def compute_renewal_time(not_before: datetime, not_after: datetime, jitter: float) -> datetime:
    """Return when to renew a certificate with these dates: after 50 to 80 % of its lifetime.

    `jitter` is a random number in [0, 1). The certificate is assumed to be backdated by one hour,
    or by a third of its validity period if that is shorter.
    """
    validity_period = not_after - not_before
    issued_at = not_before + min(_BACKDATE, validity_period / 3)
    return issued_at + (not_after - issued_at) * (
        _MIN_LIFETIME_FRACTION + _JITTER_FRACTION * jitter
    )
