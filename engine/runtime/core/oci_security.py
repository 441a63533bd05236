"""Parse `--security-opt`, and compute a container's masked and read-only paths."""

from __future__ import annotations

from dataclasses import dataclass, replace

from engine.runtime.core.kernel_features import KernelFeatures
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool
from skep.api.types.containers import HostConfig

MASKED_PATHS = (
    "/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys",
    "/proc/latency_stats", "/proc/sched_debug", "/proc/scsi", "/proc/timer_list",
    "/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware",
)  # fmt: skip
READONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


@dataclass(frozen=True, slots=True)
class SecurityOptions:
    """Parsed security options. `seccomp` is "", "builtin", "unconfined" or a JSON profile."""

    no_new_privileges: bool = False
    seccomp: str = ""
    apparmor: str = ""
    labels: tuple[str, ...] = ()
    is_label_disabled: bool = False
    unmasked: bool = False
    writable_cgroups: bool = False

    @property
    def overrides_seccomp(self) -> bool:
        """Whether `seccomp` replaces the built-in profile, with "unconfined" or a JSON profile."""
        return self.seccomp not in ("", "builtin")


def parse_security_options(
    options: list[str] | None, *, no_new_privileges: bool
) -> SecurityOptions:
    """Parse the `SecurityOpt` list; `no_new_privileges` is the daemon's default.

    Errors:  InvalidArgument `invalid --security-opt 1: "…"` and `invalid --security-opt 2: …`.
    """
    parsed = SecurityOptions(no_new_privileges=no_new_privileges)
    for option in options or []:
        if option in {"no-new-privileges", "writable-cgroups"}:
            parsed = _apply_option(parsed, option, "true", option)
            continue
        if option in {"disable", "label=disable", "label:disable"}:
            parsed = replace(parsed, labels=(), is_label_disabled=True)
            continue
        separator = "=" if "=" in option else ":"
        key, separator_found, value = option.partition(separator)
        if not separator_found:
            raise InvalidArgument(f'invalid --security-opt 1: "{option}"')
        parsed = _apply_option(parsed, key, value, option)
    return parsed


def profile_warnings(
    options: SecurityOptions, features: KernelFeatures, *, has_selinux: bool = False
) -> list[str]:
    """Return warnings about requested profiles that do not take effect.

    Like Docker, Skep ignores AppArmor profiles and SELinux labels if the kernel does not use them.
    """
    warnings = []
    if options.apparmor not in {"", "unconfined"} and not features.has_apparmor:
        warnings.append(
            f"AppArmor is not enabled on this host: the profile {options.apparmor} is not applied."
        )
    if options.labels and not has_selinux:
        labels_text = ", ".join(options.labels)
        warnings.append(f"SELinux is not in use: the label options {labels_text} are not applied.")
    return warnings


def _apply_option(parsed: SecurityOptions, key: str, value: str, option: str) -> SecurityOptions:
    match key:
        case "seccomp":
            return replace(parsed, seccomp=value)
        case "apparmor":
            return replace(parsed, apparmor=value)
        case "label":
            return replace(
                parsed, labels=() if parsed.is_label_disabled else (*parsed.labels, value)
            )
        case "no-new-privileges":
            return replace(parsed, no_new_privileges=_parse_bool(value, option))
        case "writable-cgroups":
            return replace(parsed, writable_cgroups=_parse_bool(value, option))
        case "systempaths" if value == "unconfined":
            return replace(parsed, unmasked=True)
        case _:
            raise InvalidArgument(f'invalid --security-opt 2: "{option}"')


def _parse_bool(value: str, option: str) -> bool:
    parsed = parse_bool(value)
    if parsed is None:
        raise InvalidArgument(f'invalid --security-opt 2: "{option}"')
    return parsed


def masked_paths(
    host_config: HostConfig, options: SecurityOptions, features: KernelFeatures
) -> list[str]:
    """Return the container's masked paths; an explicit empty list overrides the defaults."""
    if options.unmasked:
        return []
    if host_config.MaskedPaths is not None or host_config.Privileged:
        return list(host_config.MaskedPaths or [])
    thermal_throttle_paths = [
        f"/sys/devices/system/cpu/cpu{cpu}/thermal_throttle" for cpu in features.thermal_cpus
    ]
    return [*MASKED_PATHS, *thermal_throttle_paths]


def readonly_paths(host_config: HostConfig, options: SecurityOptions) -> list[str]:
    """Return the container's read-only paths; an explicit empty list overrides the defaults."""
    if options.unmasked:
        return []
    if host_config.ReadonlyPaths is not None or host_config.Privileged:
        return list(host_config.ReadonlyPaths or [])
    return list(READONLY_PATHS)
