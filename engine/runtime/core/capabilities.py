"""Compute a container's Linux capabilities from `--cap-add`, `--cap-drop` and `--privileged`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from skep.api.errors import InvalidArgument

_NAMES = (
    "AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE "
    "DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN "
    "MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID "
    "SETPCAP SETUID SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE "
    "SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG SYSLOG WAKE_ALARM"
)
ALL = tuple(f"CAP_{name}" for name in _NAMES.split())
_DEFAULT_NAMES = (
    "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP "
    "NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE"
)
DEFAULT = tuple(f"CAP_{name}" for name in _DEFAULT_NAMES.split())


def normalize(names: Iterable[str], field: str) -> list[str]:
    """Return the names in their canonical form, such as CAP_NET_ADMIN; ALL is kept as is.

    Errors:  InvalidArgument naming the request field and the unknown capability.
    """
    normalized = []
    for name in names:
        upper = name.upper()
        if upper != "ALL" and not upper.startswith("CAP_"):
            upper = f"CAP_{upper}"
        if upper != "ALL" and upper not in ALL:
            raise InvalidArgument(f'invalid {field}: unknown capability: "{upper}"')
        normalized.append(upper)
    return normalized


def check_available(add: Iterable[str], available: frozenset[str]) -> None:
    """Reject capabilities that the daemon cannot grant. Errors: InvalidArgument."""
    for name in normalize(add, "CapAdd"):
        if name != "ALL" and name not in available:
            raise InvalidArgument(
                "invalid CapAdd: capability not supported by your kernel or not available in the "
                f'current environment: "{name}"'
            )


def resolve(
    add: Sequence[str] | None,
    drop: Sequence[str] | None,
    *,
    privileged: bool,
    available: frozenset[str],
) -> list[str]:
    """Return the bounding set of a container, in a fixed order.

    `available` are the capabilities that the daemon can grant; ALL and `privileged` expand to this
    set. A capability added by name is kept even if unavailable, so that the runtime reports the
    error. A capability that is both added and dropped is granted, unless ALL is added.
    Errors:  InvalidArgument for an unknown name.
    """
    added = normalize(add or [], "CapAdd")
    dropped = normalize(drop or [], "CapDrop")
    if privileged:
        return [name for name in ALL if name in available]
    if "ALL" in added:
        selected = set(available) - set(dropped)
    else:
        defaults = set() if "ALL" in dropped else set(DEFAULT) - set(dropped)
        selected = defaults | set(added)
    # Default capabilities that are unavailable are silently omitted.
    return [name for name in ALL if name in selected and (name in available or name in added)]
