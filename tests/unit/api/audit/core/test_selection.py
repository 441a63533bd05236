"""The requests that the audit log records."""

from __future__ import annotations

from api.access.principal import SYSTEM
from api.access.request import AccessRequest
from api.access.table import OPERATIONS
from api.audit.core.selection import is_recorded


def test_every_update_and_removal_is_recorded() -> None:
    writes = [row for row in OPERATIONS if row.action in {"update", "delete"}]

    assert [row.name for row in writes if not is_recorded(AccessRequest(row, SYSTEM))] == []
