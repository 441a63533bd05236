"""The `kept-logs` key of daemon.json: how long a node keeps the logs of removed tasks."""

from __future__ import annotations

from typing import Final

import msgspec

from engine.settings import KeptLogSettings
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_size
from skep.api.labels.value_types import parse_duration

_MIN_SIZE_BYTES: Final = 1 << 20
_OFF: Final = 'To keep no logs, set "enabled" to false'


class KeptLogsOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """The value of the `kept-logs` key."""

    enabled: bool = True
    max_age: str = "7d"
    max_size: str = "1GB"


def to_kept_log_settings(option: KeptLogsOption) -> KeptLogSettings:
    """Return the engine's settings. Errors: InvalidArgument."""
    max_age_ns, max_size_bytes = parse_duration(option.max_age), parse_size(option.max_size.strip())
    if max_age_ns is None or max_age_ns <= 0:
        raise InvalidArgument(
            f"kept-logs: max-age: {option.max_age!r} is not a positive duration: write 36h or 7d. "
            + _OFF
        )
    if max_size_bytes is None or max_size_bytes < _MIN_SIZE_BYTES:
        raise InvalidArgument(
            f"kept-logs: max-size: {option.max_size!r} is not a size of at least 1MB: write 500MB "
            f"or 2GB. {_OFF}"
        )
    return KeptLogSettings(
        is_enabled=option.enabled, max_age_ns=max_age_ns, max_size_bytes=max_size_bytes
    )
