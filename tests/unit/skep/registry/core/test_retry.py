"""Delays between attempts of a registry request."""

from __future__ import annotations

import pytest

from skep.registry.core.errors import RegistryBusy
from skep.registry.core.retry import parse_retry_after, retry_delay_s


@pytest.mark.parametrize(
    ("header", "delay_s"),
    [
        ("7", 7),
        ("Thu, 01 Jan 1970 00:02:00 GMT", 20),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0.2),
        ("", 0.2),
        ("-1", 0.2),
        ("61", None),
        ("9" * 5000, None),
    ],
    ids=lambda value: str(value)[:30],
)
def test_retry_after_extends_the_backoff_up_to_a_minute(header: str, delay_s: float | None) -> None:
    error = RegistryBusy("unavailable")
    error.retry_after_s = parse_retry_after(header, now_s=100)

    assert retry_delay_s(error, attempt=1) == delay_s
