"""Validate labels and log the warnings, for endpoints whose responses cannot carry warnings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import structlog

from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope

log = structlog.get_logger(__name__)


def check_and_log_labels(
    labels: Mapping[str, str],
    scope: LabelScope,
    stored: Sequence[Mapping[str, str]] = (),
    *,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> None:
    """Log the warnings of `check_labels`. Errors: InvalidArgument."""
    for warning in check_labels(labels, scope, stored, level=level):
        log.warning("label.without_effect", reason=warning)
