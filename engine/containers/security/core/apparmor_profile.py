"""The default AppArmor profile, and the choice of a container's profile.

Source:  apparmor.d(5).
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.oci_security import MASKED_PATHS, READONLY_PATHS, parse_security_options
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig

DEFAULT_PROFILE = "skep-default"
DOCKER_PROFILE = "docker-default"
UNCONFINED = "unconfined"
_KERNEL_PATH = re.compile(r"/(proc|sys(?!/fs/cgroup))(/|$)")

# The profile has no includes, so it needs only the parser and works the same on every distribution.
PROFILE_TEXT = """\
profile skep-default flags=(attach_disconnected, mediate_deleted) {
  # Namespaces, capabilities and seccomp limit these.
  capability,
  file,
  network,
  unix,

  # A new mount would give the paths below other names.
  deny mount,
  deny pivot_root,
  umount,

  # The host may signal and inspect a container; a container reaches only containers.
  signal receive,
  signal send peer=skep-default,
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=skep-default,

  # The kernel's memory, firmware tables and energy counters.
  deny /proc/{kcore,sysrq-trigger} rw,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rw,

  # The host's settings. /proc/PID, /proc/sys/net, /proc/sys/kernel/shm* and /sys/fs/cgroup
  # belong to the container's namespaces, and stay writable.
  deny /proc/* w,
  deny /proc/{acpi,asound,bus,driver,dynamic_debug,fs,irq,scsi}/** w,
  deny /proc/sys/[^kn]** w,
  deny /proc/sys/kernel/{[^s],s[^h]}** w,
  deny /sys/{[^f],f[^s],fs/[^c],fs/c[^g]}** w,
}
"""


def parse_loaded_profiles(text: str) -> frozenset[str]:
    """Return the names in the kernel's list of loaded profiles, whose lines are `NAME (MODE)`."""
    return frozenset(line.rpartition(" (")[0] for line in text.splitlines())


def choose_profile(requested: str, loaded: Collection[str] | None, *, is_privileged: bool) -> str:
    """Return a container's profile; `loaded` is None if the loaded profiles cannot be listed.

    Errors:  InvalidArgument if a custom profile is not loaded.
    """
    if is_privileged or requested == UNCONFINED:
        return UNCONFINED
    if requested in {"", DEFAULT_PROFILE}:
        return DEFAULT_PROFILE
    is_plain_name = not {":", "&"} & set(requested)  # not a namespaced or stacked profile
    if loaded is None or requested in loaded or not is_plain_name:
        return requested
    if requested == DOCKER_PROFILE:
        return DEFAULT_PROFILE
    raise InvalidArgument(
        f"the AppArmor profile {requested} is not loaded: load it with apparmor_parser -r FILE"
    )


def has_conflicting_grant(host_config: HostConfig, mounts: Iterable[MountRecord]) -> bool:
    """Return whether a container was explicitly given access that the default profile denies.

    Such containers run unconfined, since they worked before the profile was added. For each of
    these grants, a restricted user needs an entitlement, or an access scope allowing the host path.
    """
    options = parse_security_options(host_config.SecurityOpt, no_new_privileges=False)
    capabilities = {name.upper().removeprefix("CAP_") for name in host_config.CapAdd or []}
    protected = (
        (host_config.MaskedPaths, MASKED_PATHS),
        (host_config.ReadonlyPaths, READONLY_PATHS),
    )
    return (
        bool(capabilities & {"ALL", "SYS_ADMIN"})
        or host_config.PidMode == "host"
        or options.overrides_seccomp  # a custom profile may allow mounts in a user namespace
        or any(paths is not None and set(defaults) - set(paths) for paths, defaults in protected)
        or any(
            _KERNEL_PATH.match(mount.source) and _KERNEL_PATH.match(mount.destination)
            for mount in mounts
        )
    )
