"""When certificates are renewed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from skep.pki.certificates import compute_renewal_time

ISSUED = datetime(2030, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)


@pytest.mark.parametrize(
    ("lifetime", "jitter", "after"),
    [
        (timedelta(days=90), 0.0, timedelta(days=45)),
        (timedelta(days=90), 1.0, timedelta(days=72)),
        (10 * HOUR, 0.0, 5 * HOUR),
    ],
)
def test_renewal_is_due_after_half_of_lifetime_with_jitter(
    lifetime: timedelta, jitter: float, after: timedelta
) -> None:
    assert ISSUED + after == compute_renewal_time(ISSUED - HOUR, ISSUED + lifetime, jitter)


@pytest.mark.parametrize("jitter", [0.0, 0.5, 0.999])
def test_shortest_certificate_is_renewed_neither_immediately_nor_late(jitter: float) -> None:
    due = compute_renewal_time(ISSUED - HOUR, ISSUED + HOUR, jitter)

    assert ISSUED + timedelta(minutes=15) <= due <= ISSUED + timedelta(minutes=50)
