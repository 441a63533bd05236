"""Parse the label `skep.keep-versions` of a secret, a config or the swarm."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Final

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import unquote

KEEP_LABEL: Final = "skep.keep-versions"
KEEP_ALL: Final = sys.maxsize
_MAX_COUNT: Final = 1000


def parse_keep_count(labels: Mapping[str, str]) -> int | None:
    """Return the number of versions to keep, or None without the label. Errors: InvalidSpec."""
    if KEEP_LABEL not in labels:
        return None
    text = unquote(labels[KEEP_LABEL]).lower()
    if text == "all":
        return KEEP_ALL
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(_MAX_COUNT))
    if not is_number or not 1 <= int(text) <= _MAX_COUNT:
        raise InvalidSpec(
            f"label {KEEP_LABEL}: write a number from 1 to {_MAX_COUNT}, which includes the "
            "current version, or all"
        )
    return int(text)
