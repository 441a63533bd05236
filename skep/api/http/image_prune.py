"""The query parameters that the prune of a node's images and that of a cluster's share."""

from __future__ import annotations

from typing import Final

from skep.api.errors import InvalidArgument
from skep.api.http.query import Arguments
from skep.api.labels.value_types import parse_duration

PRUNE_PARAMETERS: Final = {
    "dry-run": (bool, "Only report what would be removed."),
    "unused-for": (str, "Keep the images that were used within this duration, such as `24h`."),
}


def parse_prune_options(query: Arguments) -> tuple[int, bool]:
    """Return `unused-for` in nanoseconds, and `dry-run`. Errors: InvalidArgument."""
    text = query.text("unused-for")
    unused_for_ns = parse_duration(text) if text else 0
    if unused_for_ns is None or unused_for_ns < 0:
        raise InvalidArgument(f"unused-for: {text!r} is not a duration: write 90m, 24h or 7d")
    return unused_for_ns, query.strict_boolean("dry-run")
