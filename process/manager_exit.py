"""Exit codes by which a manager tells its daemon why it exited."""

from __future__ import annotations

REMOVED_CODE = 3
"""The manager was removed from the cluster, and must not be restarted."""
