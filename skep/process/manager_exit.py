"""Exit codes with which a manager reports the reason for its exit to the daemon."""

from __future__ import annotations

EXIT_CODE_REMOVED = 3
"""The manager was removed from the cluster, and must not be restarted."""
