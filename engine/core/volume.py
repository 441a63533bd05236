"""Validate the names and options of `local` volumes, convert options to mounts, match filters."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace

from skep.api.errors import InvalidArgument, NotFound
from skep.api.filters import Filters
from skep.api.name_patterns import matches_any

ANONYMOUS_LABEL = "com.docker.volume.anonymous"
DRIVER = "local"
PLUGIN_CAPABILITY = "VolumeDriver"

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
_NAME_MAX = 255
_OPTIONS = frozenset({"type", "o", "device"})

# Maps each mount(8) option to the MS_* flags of <sys/mount.h> that it sets, and those it clears.
_FLAGS: Mapping[str, tuple[int, int]] = {
    "ro": (0x1, 0),
    "rw": (0, 0x1),
    "nosuid": (0x2, 0),
    "suid": (0, 0x2),
    "nodev": (0x4, 0),
    "dev": (0, 0x4),
    "noexec": (0x8, 0),
    "exec": (0, 0x8),
    "sync": (0x10, 0),
    "async": (0, 0x10),
    "remount": (0x20, 0),
    "mand": (0x40, 0),
    "nomand": (0, 0x40),
    "dirsync": (0x80, 0),
    "noatime": (0x400, 0),
    "atime": (0, 0x400),
    "nodiratime": (0x800, 0),
    "diratime": (0, 0x800),
    "bind": (0x1000, 0),
    "rbind": (0x1000 | 0x4000, 0),
    "relatime": (0x200000, 0),
    "norelatime": (0, 0x200000),
    "strictatime": (0x1000000, 0),
    "defaults": (0, 0),
    "private": (0x40000, 0),
    "rprivate": (0x40000 | 0x4000, 0),
    "shared": (0x100000, 0),
    "rshared": (0x100000 | 0x4000, 0),
    "slave": (0x80000, 0),
    "rslave": (0x80000 | 0x4000, 0),
}
MS_BIND = 0x1000

# The mount options that may contain the server's address, by file system type. The engine passes
# the resolved address in the first option listed.
_ADDRESS_OPTIONS = {
    "nfs": ("addr",),
    "nfs4": ("addr",),
    "cifs": ("addr", "ip"),
    "smb3": ("addr", "ip"),
}
_SECRET_OPTION = re.compile(r"(^|,)(pass|password|password2)=[^,]*")

LIST_KEYS = frozenset({"dangling", "driver", "label", "name"})
PRUNE_KEYS = frozenset({"all", "label", "label!"})


class InvalidVolumeName(InvalidArgument):
    """The name contains characters that the local driver does not allow."""

    def __init__(self, name: str) -> None:
        escaped = name.encode("unicode_escape").decode("ascii").replace('"', '\\"')
        super().__init__(
            f'"{escaped}" includes invalid characters for a local volume name, only '
            '"[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, '
            "use absolute path"
        )


class NoSuchVolumeDriver(NotFound):
    """The driver of a new volume is neither `local` nor a plugin."""

    def __init__(self, name: str, driver: str) -> None:
        reason = f'error looking up volume plugin {driver}: plugin "{driver}" not found'
        super().__init__(f"create {name}: {reason}")


@dataclass(frozen=True, slots=True)
class MountPlan:
    """The arguments of a mount(2) call; `data` holds the file-system-specific options."""

    fstype: str
    device: str
    flags: int
    data: str


def is_plugin(driver: str) -> bool:
    """Return whether a request's driver names a plugin."""
    return driver not in {"", DRIVER}


def is_same_driver(driver: str, other: str) -> bool:
    """Return whether two names refer to the same driver. A plugin's `latest` tag is optional."""
    is_same_name = driver.removesuffix(":latest") == other.removesuffix(":latest")
    return is_same_name and is_plugin(driver) == is_plugin(other)


def check_name(name: str) -> None:
    """Validate a name for the local driver. Errors: InvalidArgument with Docker's message."""
    if len(name) == 1:
        msg = "volume name is too short, names should be at least two alphanumeric characters"
        raise InvalidArgument(msg)
    if _NAME.fullmatch(name) is None:
        raise InvalidVolumeName(name)
    if len(name) > _NAME_MAX:
        msg = f"volume name is too long: {len(name)} characters, at most {_NAME_MAX} are allowed"
        raise InvalidArgument(msg)


def check_options(options: Mapping[str, str]) -> None:
    """Validate the driver options `type`, `device` and `o`.

    Errors:  InvalidArgument if an option is unknown, or a required option is missing.
    """
    for key in options:
        if key == "size":
            raise InvalidArgument("quota size requested but no quota support")
        if key not in _OPTIONS:
            raise InvalidArgument(f'invalid option: "{key}"')
        if "\0" in options[key]:
            raise InvalidArgument(f'invalid option: "{key}" has a NUL character')
    if (options.get("type") or options.get("o")) and not options.get("device"):
        raise InvalidArgument('missing required option: "device"')
    if options.get("device") and not options.get("type") and not _is_bind(options):
        raise InvalidArgument('missing required option: "type"')


def plan_mount(options: Mapping[str, str]) -> MountPlan | None:
    """Return the mount that the options describe; None for a plain directory."""
    if not options.get("device"):
        return None
    flags = 0
    data: list[str] = []
    for option in filter(None, options.get("o", "").split(",")):
        if option in _FLAGS:
            to_set, to_clear = _FLAGS[option]
            flags = (flags | to_set) & ~to_clear
        else:
            data.append(option)
    return MountPlan(options.get("type", ""), options["device"], flags, ",".join(data))


def find_server(plan: MountPlan) -> str:
    """Return the host name or address of an NFS or CIFS server; "" for other file systems.

    It is taken from the `addr` option, or else from the device: `server:/export`, `//server/share`.
    """
    keys = _ADDRESS_OPTIONS.get(plan.fstype)
    if keys is None:
        return ""
    for option in plan.data.split(","):
        key, _, value = option.partition("=")
        if key in keys and value:
            return value
    if plan.device.startswith("//"):
        return plan.device[2:].partition("/")[0]
    host, colon, _ = plan.device.rpartition(":/")
    return host.removeprefix("[").removesuffix("]") if colon else ""


def with_server_address(plan: MountPlan, address: str) -> MountPlan:
    """Return the plan with the server's address as an option: the kernel does not resolve names."""
    keys = _ADDRESS_OPTIONS[plan.fstype]
    other_options = [
        option for option in plan.data.split(",") if option and option.partition("=")[0] not in keys
    ]
    return replace(plan, data=",".join([*other_options, f"{keys[0]}={address}"]))


def redact_passwords(data: str) -> str:
    """Return mount options with masked passwords, for messages."""
    return _SECRET_OPTION.sub(r"\1\2=********", data)


def _is_bind(options: Mapping[str, str]) -> bool:
    return bool({"bind", "rbind"}.intersection(options.get("o", "").split(",")))


def matches_name(filters: Filters, name: str) -> bool:
    """Return whether a name matches any `name` filter; True if there is none."""
    patterns = filters.get("name", ())
    return not patterns or matches_any(name, patterns)
