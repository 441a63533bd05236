"""Redact values that a reader may not see. `visibility.py` assigns these functions to fields."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any, Final

from skep.api.labels.table.notifications import ALERT_NOTIFY, NOTIFY
from skep.api.labels.table.rollout_checks import ROLLOUT_WEBHOOK

if TYPE_CHECKING:
    from skep.api.types.deploys.stacks import FieldChange

HIDDEN: Final = "(hidden)"

# A webhook URL is redacted entirely, since its path is often its only credential.
_WEBHOOK_LABELS: Final = frozenset({NOTIFY.name, ALERT_NOTIFY.name, ROLLOUT_WEBHOOK.name})
_CREDENTIAL_KEY: Final = re.compile(
    r"(?:password|passwd|[-_]pass|secret|token|credentials?|(?:api|access|secret)[-_.]?key)\Z",
    re.IGNORECASE,
)
_ASSIGNMENT: Final = r"(?<![a-z])(?:pass|password|passwd|secret|token|api_?key)="
_CREDENTIAL_VALUE: Final = re.compile(rf"://[^/@\s]{{1,1024}}@|{_ASSIGNMENT}", re.IGNORECASE)
_CREDENTIAL_IN_TEXT: Final = re.compile(
    rf"(://)[^/@\s]{{1,1024}}(?=@)|({_ASSIGNMENT})[^\s,&\"']+", re.IGNORECASE
)
_MAPS_WITH_CREDENTIALS: Final = ("Labels", "Options", "DriverOpts")
_HIDDEN_PATHS: Final = ("PluginSpec.env", "DriverConfig.Options")
_LOCAL_VOLUME_DRIVERS: Final = ("", "local")
_SAFE_PS_COLUMNS: Final = frozenset(
    {"UID", "USER", "PID", "PPID", "LWP", "NLWP", "C", "%CPU", "%MEM", "VSZ", "RSS", "TTY", "STAT"}
    | {"START", "STIME", "TIME"}
)
"""The `ps` columns that are safe to show, since a process cannot put arbitrary text in them."""
_USER_INPUT_ATTRIBUTES: Final = ("path", "comment")
"""Event attributes that contain user input: the path of `docker cp`, and a commit message."""


def hide_all(value: Any) -> Any:
    """Redact all text in a value. A map is emptied, and an object becomes None."""
    match value:
        case Enum() | int() | float():
            return value
        case str():
            return value and HIDDEN
        case bytes():
            return b""
        case list() | tuple():
            return [hide_all(item) for item in value]
        case Mapping():
            return {}
        case _:
            return None


def hide_in_messages(value: str | Iterable[str]) -> str | list[str]:
    """Redact URL credentials and passwords in one message or several."""
    if isinstance(value, str):
        return hide_in_text(value)
    return [hide_in_text(text) for text in value]


def hide_in_text(text: str) -> str:
    """Redact URL credentials and passwords in a message."""
    return _CREDENTIAL_IN_TEXT.sub(lambda match: f"{match[1] or match[2]}{HIDDEN}", text)


def hide_changed_value(value: str, change: FieldChange) -> str:
    """Redact an old or new value in a plan or diff if the field is redacted in specs."""
    segments = change.Path.split(".")
    if "Env" in segments or any(path in change.Path for path in _HIDDEN_PATHS):
        return HIDDEN
    start = next((n for n, name in enumerate(segments, 1) if name in _MAPS_WITH_CREDENTIALS), 0)
    key, values = ".".join(segments[start:]), (change.Old or "", change.New or "")
    return HIDDEN if start and any(is_credential(key, text) for text in values) else value


def hide_volume_options(options: Mapping[str, str], driver: str) -> dict[str, str]:
    """Redact a volume's credentials, or all options for a plugin, since any may be secret."""
    if driver in _LOCAL_VOLUME_DRIVERS:
        return hide_credentials(options)
    return dict.fromkeys(options, HIDDEN)


def hide_command_lines(rows: Iterable[Sequence[str]], titles: Sequence[str]) -> list[list[str]]:
    """Redact the command lines in `ps` output, since a shell may expand secrets into them."""
    is_shown = [title in _SAFE_PS_COLUMNS for title in titles]
    return [
        [cell if shown else HIDDEN for cell, shown in zip(row, is_shown, strict=False)]
        for row in rows
    ]


def hide_exec_command(action: str) -> str:
    """Redact the command in an event action such as `exec_start: sh`."""
    name, separator, _ = action.partition(": ")
    return f"{name}: {HIDDEN}" if separator and name.startswith("exec_") else action


def hide_attributes(attributes: Mapping[str, str]) -> dict[str, str]:
    """Return an event's attributes, which include its object's labels, without credentials."""
    hidden = hide_credentials(attributes)
    if "error" in attributes:
        hidden["error"] = hide_in_text(attributes["error"])
    return hidden | {key: HIDDEN for key in _USER_INPUT_ATTRIBUTES if attributes.get(key)}


def hide_env_values(variables: Iterable[str]) -> list[str]:
    """Redact the values of `NAME=VALUE` environment variables."""
    return [f"{entry.partition('=')[0]}={HIDDEN}" if "=" in entry else entry for entry in variables]


def hide_credentials(values: Mapping[str, str]) -> dict[str, str]:
    """Redact the values that look like credentials in labels or driver options."""
    return {key: HIDDEN if is_credential(key, value) else value for key, value in values.items()}


def is_credential(key: str, value: str) -> bool:
    """Return whether the key or the value of a label or an option suggests a credential."""
    if key.startswith("traefik."):  # Traefik must read its labels with only the viewer role
        return False
    if key in _WEBHOOK_LABELS or _CREDENTIAL_VALUE.search(value):
        return True
    # Skep's labels hold the names of secrets, not their values.
    return not key.startswith("skep.") and _CREDENTIAL_KEY.search(key) is not None
