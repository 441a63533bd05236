"""Compute the entitlements that capabilities, ulimits, sysctls, OOM scores and log drivers need."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Final

from skep.api.access.fields.rules import require_if
from skep.api.access.rights import Requirement
from skep.api.types.auth.access import Entitlement
from skep.api.types.containers import LogConfig, Ulimit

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

# The minimum hard limits that a container inherits from Linux and the daemon's systemd unit.
_USUAL_ULIMITS: Final[Mapping[str, float]] = {
    **dict.fromkeys(("cpu", "data", "fsize", "locks", "rss", "rttime", "stack"), math.inf),
    "memlock": 65_536,
    "msgqueue": 819_200,
    "nofile": 524_288,
    "nproc": 65_536,
}
# These sysctls affect only their network namespace, and do not allocate host memory.
_SAFE_SYSCTLS: Final = frozenset(
    {
        "net.core.somaxconn",
        "net.ipv4.ip_local_port_range",
        "net.ipv4.ip_local_reserved_ports",
        "net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.ping_group_range",
        "net.ipv4.tcp_fin_timeout",
        "net.ipv4.tcp_keepalive_intvl",
        "net.ipv4.tcp_keepalive_probes",
        "net.ipv4.tcp_keepalive_time",
        "net.ipv4.tcp_syncookies",
    }
)


def list_capability_requirements(added: Iterable[str], field: str) -> list[Requirement]:
    """Return the requirements of added capabilities. Default capabilities need none."""
    return [
        Requirement(f"{field} {name}", Entitlement.PRIVILEGED)
        for name in added
        if name.upper().removeprefix("CAP_") not in _DEFAULT_CAPABILITIES
    ]


def list_ulimit_requirements(
    limits: Iterable[Ulimit], field: str, defaults: Iterable[Ulimit] = ()
) -> list[Requirement]:
    """Return the requirements of ulimits that exceed `defaults` or, if unset, the usual limits."""
    ceilings = {**_USUAL_ULIMITS, **{limit.Name: _to_number(limit.Hard) for limit in defaults}}
    return [
        Requirement(f"{field} {limit.Name} above {ceiling}", Entitlement.NO_LIMITS)
        for limit in limits
        if max(_to_number(limit.Soft), _to_number(limit.Hard))
        > (ceiling := ceilings.get(limit.Name, 0))
    ]


def _to_number(limit: int) -> float:
    return math.inf if limit < 0 else limit


def list_sysctl_requirements(
    names: Iterable[str], field: str, *, has_own_network: bool
) -> list[Requirement]:
    """Return the requirements of sysctls, exempting safe sysctls in a private network namespace."""
    return [
        Requirement(f"{field} {name}", Entitlement.SECURITY_OPTIONS)
        for name in names
        if not (has_own_network and name in _SAFE_SYSCTLS)
    ]


def list_oom_requirements(score_adjustment: int, field: str) -> list[Requirement]:
    """Return the requirements of an OOM score: below 0, the kernel kills other processes first."""
    return require_if(score_adjustment < 0, f"{field} below 0", Entitlement.NO_LIMITS)


def list_log_requirements(
    driver: str, options: Mapping[str, str], field: str, default: LogConfig = _UNKNOWN_DEFAULT
) -> list[Requirement]:
    """Return the requirements of a log driver. The daemon's `default` is always allowed."""
    if driver not in _LOCAL_LOG_DRIVERS and driver != default.Type:
        return [Requirement(f"{field} with the driver {driver}", Entitlement.DAEMON_REQUESTS)]
    return [
        Requirement(f"{field} with the option {key}", Entitlement.DAEMON_REQUESTS)
        for key, value in options.items()
        if key not in _HARMLESS_LOG_OPTIONS and value != (default.Config or {}).get(key)
    ]
