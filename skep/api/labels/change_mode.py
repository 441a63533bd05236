"""The labels that choose how a running task gets a new version of a secret or config.

The functions tolerate invalid values, which an older release may have stored.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from skep.api.labels.table.secrets import CHANGE_MODE, CHANGE_SIGNAL, ChangeMode
from skep.api.labels.value_types import unquote

SECRETS_DIR: Final = "/run/secrets"
DIRECTORY_MOUNTS: Final = (SECRETS_DIR, f"/var{SECRETS_DIR}")
"""The mount points of a task's directory of secrets. Most images link /var/run to /run."""

RESERVED_PREFIX: Final = ".."
"""The prefix of the names that Skep uses in that directory."""


def is_reloadable(labels: Mapping[str, str]) -> bool:
    """Return whether a service's tasks get new versions without a restart."""
    return CHANGE_MODE.read(labels) is not ChangeMode.RESTART


def get_change_signal(labels: Mapping[str, str]) -> str:
    """Return the signal to send after a task's files are replaced; "" for none."""
    if CHANGE_MODE.read(labels) is not ChangeMode.SIGNAL:
        return ""
    return unquote(labels.get(CHANGE_SIGNAL.name, CHANGE_SIGNAL.default))


def split_target(path: str) -> tuple[str, str]:
    """Split an absolute target into one of `DIRECTORY_MOUNTS` and the rest; ("", path) if none."""
    for mount in DIRECTORY_MOUNTS:
        if path == mount or path.startswith(f"{mount}/"):
            return mount, path[len(mount) + 1 :]
    return "", path
