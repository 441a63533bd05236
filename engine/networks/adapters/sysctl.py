"""Read and write sysctls (/proc/sys) in the calling thread's network namespace."""

from __future__ import annotations

from pathlib import Path

_ROOT = Path("/proc/sys")


def write_sysctl(name: str, value: str) -> bool:
    """Set a value by its path under /proc/sys; return False if this kernel lacks the setting.

    The write is skipped if the value is unchanged, since /proc/sys may be read-only.
    Errors:  OSError.
    """
    path = _ROOT / name
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except FileNotFoundError:
        return False
    return True


def read_sysctl(name: str) -> str:
    """Return the value of a sysctl, or "" if this kernel lacks it."""
    try:
        return (_ROOT / name).read_text().strip()
    except FileNotFoundError:
        return ""
