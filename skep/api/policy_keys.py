"""Convert API field names to the kebab-case keys of a policy file."""

from __future__ import annotations

import re
from typing import Final

_WORD_BOUNDARY: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})")


def format_key(field: str) -> str:
    """Return the key of a field: `HostPaths` is `host-paths`."""
    return _WORD_BOUNDARY.sub("-", field).lower()
