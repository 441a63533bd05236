"""The entitlements of a container's capabilities, OOM score and log driver."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from api.access.fields.rules import require_if
from api.access.rights import Requirement
from api.types.access import Entitlement
from api.types.containers import LogConfig

_DEFAULT_CAPABILITY_NAMES: Final = (
    "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP "
    "SETGID SETPCAP SETUID SYS_CHROOT"
)
_DEFAULT_CAPABILITIES: Final = frozenset(_DEFAULT_CAPABILITY_NAMES.split())
_LOCAL_LOG_DRIVERS: Final = frozenset({"", "json-file", "local", "none"})
_HARMLESS_LOG_OPTION_NAMES: Final = (
    "max-size max-file compress labels labels-regex env env-regex tag mode max-buffer-size "
    "cache-disabled cache-max-size cache-max-file cache-compress"
)
_HARMLESS_LOG_OPTIONS: Final = frozenset(_HARMLESS_LOG_OPTION_NAMES.split())
_UNKNOWN_DEFAULT: Final = LogConfig()


def list_capability_requirements(added: Iterable[str], field: str) -> list[Requirement]:
    """Return the requirements of added capabilities. Those that every container has need none."""
    return [
        Requirement(f"{field} {name}", Entitlement.PRIVILEGED)
        for name in added
        if name.upper().removeprefix("CAP_") not in _DEFAULT_CAPABILITIES
    ]


def list_oom_requirements(score_adjustment: int, field: str) -> list[Requirement]:
    """Return the requirements of an OOM score: below 0, the kernel kills other processes first."""
    return require_if(score_adjustment < 0, f"{field} below 0", Entitlement.NO_LIMITS)


def list_log_requirements(
    driver: str, options: Mapping[str, str], field: str, default: LogConfig = _UNKNOWN_DEFAULT
) -> list[Requirement]:
    """Return the requirements of a log driver. `default` is the daemon's, which needs none."""
    if driver not in _LOCAL_LOG_DRIVERS and driver != default.Type:
        return [Requirement(f"{field} with the driver {driver}", Entitlement.DAEMON_REQUESTS)]
    return [
        Requirement(f"{field} with the option {key}", Entitlement.DAEMON_REQUESTS)
        for key, value in options.items()
        if key not in _HARMLESS_LOG_OPTIONS and value != (default.Config or {}).get(key)
    ]
