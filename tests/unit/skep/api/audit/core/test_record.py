"""The requests that the audit log records."""

from __future__ import annotations

from skep.api.access.principal import SYSTEM
from skep.api.access.request import AccessRequest
from skep.api.access.table import OPERATIONS
from skep.api.audit.core.record import is_recorded


def test_every_update_and_removal_is_recorded() -> None:
    writes = [row for row in OPERATIONS if row.action in {"update", "delete"}]

    assert [row.name for row in writes if not is_recorded(AccessRequest(row, SYSTEM))] == []
