"""Decide whether a record of the access log matches a reader's filter."""

from __future__ import annotations

from engine.gateway.access_log.core.records import LogRecord
from skep.api.gateway_logs import GatewayLogFilter


def is_match(record: LogRecord, wanted: GatewayLogFilter) -> bool:
    """Return whether to show a record. A note about missing requests concerns every reader."""
    if record.time_us * 1000 < wanted.since_ns:
        return False
    return bool(record.loss) or (
        (wanted.service_ids is None or record.service_id in wanted.service_ids)
        and (not wanted.hosts or record.host in wanted.hosts)
        and (not wanted.paths or record.path.startswith(wanted.paths))
        and (not wanted.statuses or record.status in wanted.statuses)
        and (wanted.slower_than_ms is None or record.is_slower_than(wanted.slower_than_ms))
        and (record.is_refused or not wanted.is_refused)
    )
