"""The labels that give a service the behaviour of a container under Compose."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

EARLY_NAMES: Final = "skep.dns.early"
"""The service's names reach its tasks before they are healthy, as health checks and setups need."""

MAY_EXIT: Final = "skep.may-exit"
"""A task that exits with 0, and that its policy does not restart, has done its work."""


def is_on(service_labels: Mapping[str, str], label: str) -> bool:
    """Return whether one of these labels is switched on."""
    return service_labels.get(label) == "auto"
