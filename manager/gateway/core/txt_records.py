"""Track the TXT values of DNS-01 challenges, so that none stays in its zone.

    stored ──► added to the zone ──► its order ends ──► removed from the zone ──► forgotten

A value is stored before it is added, and forgotten after it is removed, so a new leader can repeat
either change. Removals have their own back-off, so orders go on while they fail.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from msgspec.structs import replace

from manager.gateway.core.dns_zones import DnsZone
from manager.gateway.core.wildcards import load_wildcards, read_wildcards
from manager.state.core.query import View
from manager.state.objects.certificate import Certificate, TxtRecord
from skep.process.times import DAY_NS, MINUTE_NS, SECOND_NS

_MIN_BACKOFF_NS: Final = 5 * SECOND_NS
_MAX_BACKOFF_NS: Final = 30 * MINUTE_NS
# Counted in attempts, so that neither a jump of the clock nor a stopped cluster uses up the week.
_MAX_FAILURES: Final = 7 * DAY_NS // _MAX_BACKOFF_NS
_SETTLED_FAILURES: Final = 8  # about 20 minutes


def with_records(certificate: Certificate, records: Collection[TxtRecord]) -> Certificate:
    """Add records. A CA may repeat a value in a new order, which then takes over its record."""
    by_value = {(r.zone, r.name, r.value): r for r in (*certificate.txt_records, *records)}
    return replace(certificate, txt_records=tuple(by_value.values()))


def list_stale_records(certificate: Certificate, *, is_wanted: bool) -> list[TxtRecord]:
    """Return the records that no order needs, in the order in which their removals are due."""
    order_url = certificate.order.url if certificate.order and is_wanted else None
    stale = (record for record in certificate.txt_records if record.order_url != order_url)
    return sorted(stale, key=lambda record: record.retry_ns)


def find_zone(view: View, wildcard: str, record: TxtRecord) -> DnsZone | None:
    """Return the credentials for a removal: the current ones, or else those that added it."""
    current, former = load_wildcards(view), read_wildcards(view.secrets.get(record.secret_id))
    zones = current.get(wildcard), *current.values(), former.get(wildcard)
    return next((zone for zone in zones if zone and zone.name == record.zone), None)


def is_settled(record: TxtRecord) -> bool:
    """Return whether name servers would show a value by now, if the zone had it."""
    return record.failures >= _SETTLED_FAILURES


def without_records(certificate: Certificate, removed: Collection[TxtRecord]) -> Certificate:
    """Forget records."""
    kept = tuple(record for record in certificate.txt_records if record not in removed)
    return replace(certificate, txt_records=kept)


def with_failed_removal(
    certificate: Certificate, records: Collection[TxtRecord], reason: str, now_ns: int
) -> Certificate:
    """Schedule another removal of records, or give them up after a week of attempts."""
    retries = [
        replace(
            record,
            failures=record.failures + 1,
            error=reason,
            retry_ns=now_ns + min(_MIN_BACKOFF_NS << record.failures, _MAX_BACKOFF_NS),
        )
        for record in records
        if record.failures < _MAX_FAILURES
    ]
    return with_records(without_records(certificate, records), retries)


def iter_removal_problems(view: View) -> Iterator[str]:
    """Yield a message for each value whose removal has failed."""
    for certificate in view.certificates:
        for record in certificate.txt_records:
            if record.error:
                yield f"cannot remove the TXT value {record.value} of {record.name}: {record.error}"
