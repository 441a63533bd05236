"""The first line of a shell script that Skep may have to end, in a container that keeps running."""

from __future__ import annotations

from typing import Final

SCRIPT_GUARD: Final = "trap 'wait; exit 137' USR2; "
"""After SIGUSR2, the shell collects its children, and starts no further command."""
