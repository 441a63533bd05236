"""Keep libraries from loading optional companions that Skep never uses."""

from __future__ import annotations

import sys

# The extra `sigstore` installs both. structlog loads the first if it can, and FastAPI the second.
_UNUSED = ("rich", "email_validator")


def block_unused_libraries() -> None:
    """Make their import fail in this process, as if they were not installed."""
    for name in _UNUSED:
        sys.modules.setdefault(name, None)  # type: ignore[arg-type]  # None blocks an import
