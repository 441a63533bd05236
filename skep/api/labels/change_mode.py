"""The labels that choose how a running task gets a new version of a secret or config.

The functions tolerate invalid values, which an older release may have stored.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from skep.api.labels.values import unquote

MODE_LABEL: Final = "skep.secrets.change-mode"
SIGNAL_LABEL: Final = "skep.secrets.change-signal"

SECRETS_DIR: Final = "/run/secrets"
DIRECTORY_MOUNTS: Final = (SECRETS_DIR, f"/var{SECRETS_DIR}")
"""The mount points of a task's directory of secrets. Most images link /var/run to /run."""

RESERVED_PREFIX: Final = ".."
"""The prefix of the names that Skep uses in that directory."""

_DEFAULT_SIGNAL: Final = "SIGHUP"


class ChangeMode(StrEnum):
    """How a task gets a new version: by its replacement, or by a switch of its files."""

    RESTART = "restart"
    SIGNAL = "signal"
    NONE = "none"


_MODES: Final = {mode.value: mode for mode in ChangeMode}


def parse_change_mode(text: str) -> ChangeMode | None:
    """Return the change mode that a label's value names; None if the value is invalid."""
    return _MODES.get(unquote(text).lower())


def get_change_mode(labels: Mapping[str, str]) -> ChangeMode:
    """Return the change mode in a service's labels."""
    return parse_change_mode(labels.get(MODE_LABEL, "")) or ChangeMode.RESTART


def is_reloadable(labels: Mapping[str, str]) -> bool:
    """Return whether a service's tasks get new versions without a restart."""
    return get_change_mode(labels) is not ChangeMode.RESTART


def get_change_signal(labels: Mapping[str, str]) -> str:
    """Return the signal that follows a switch of a task's files; "" for none."""
    if get_change_mode(labels) is not ChangeMode.SIGNAL:
        return ""
    return unquote(labels.get(SIGNAL_LABEL, _DEFAULT_SIGNAL))


def split_target(path: str) -> tuple[str, str]:
    """Split an absolute target into one of `DIRECTORY_MOUNTS` and the rest; ("", path) if none."""
    for mount in DIRECTORY_MOUNTS:
        if path == mount or path.startswith(f"{mount}/"):
            return mount, path[len(mount) + 1 :]
    return "", path
