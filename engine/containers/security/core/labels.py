"""Compute the SELinux labels of a container, and decide which of its mounts are relabelled.

All containers share the same SELinux types. They are isolated from each other by giving each a
level with a unique pair of categories (multi-category security, MCS).
"""

from __future__ import annotations

import math
import posixpath
import re
from collections.abc import Collection, Iterable, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.oci_security import parse_security_options
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.containers import HostConfig

_CATEGORIES = 1024
LEVEL_COUNT = math.comb(_CATEGORIES, 2)
_FIELDS = ("user", "role", "type", "level")
# A label becomes a mount option, so it must not contain quotes.
_OPTION = re.compile(r"(?:user|role|type|filetype):[\w.-]+|level:s\d[sc\d:,.-]*", re.ASCII)

SHARED, PRIVATE = "z", "Z"

_SYSTEM_PATH = re.compile(
    r"""
      /(etc|media|mnt|opt|root|run|srv|tmp|var)?
    | /(usr|home|var/home|run/user)(/[^/]+)?
    | /var/(cache|lib|log|mnt|opt|roothome|run|spool|srv|tmp)
    | /etc/(group|gshadow|passwd|pki|shadow|ssl|sudoers)
    | /(boot|dev|proc|sys|(usr/)?(s?bin|lib|lib64|libexec))(/.*)?
    | /(etc/(pam\.d|security|selinux|ssh|sudoers\.d|systemd)|run/(dbus|systemd))(/.*)?
    """,
    re.VERBOSE | re.DOTALL,
)


class ContainerLabels(NamedTuple):
    """A container's process and file labels. An empty `process` label means unconfined."""

    process: str
    mount: str


class PolicyContexts(NamedTuple):
    """A policy's labels for the processes of containers, their files, and image layers."""

    process: str
    file: str
    ro_file: str


def parse_contexts(text: str) -> PolicyContexts:
    """Parse a policy's `lxc_contexts` file; missing labels get the container-selinux defaults."""
    labels = dict(re.findall(r'^\s*(\w+)\s*=\s*"?((?:[\w.]+:){3}[^"\s]+)', text, re.MULTILINE))
    return PolicyContexts(
        labels.get("process", "system_u:system_r:container_t:s0"),
        labels.get("file", "system_u:object_r:container_file_t:s0"),
        labels.get("ro_file", "system_u:object_r:container_ro_file_t:s0"),
    )


def find_free_level(start: int, used_labels: Collection[str]) -> tuple[int, str]:
    """Return the first unused MCS level at or after `start` as (index, level). Errors: Conflict."""
    used = {label.split(":", 3)[-1] for label in used_labels}
    for offset in range(LEVEL_COUNT):
        number = (start + offset) % LEVEL_COUNT
        # The pairs are numbered in the order (0, 1), (0, 2), (1, 2), (0, 3), …
        high = (1 + math.isqrt(1 + 8 * number)) // 2
        level = f"s0:c{number - math.comb(high, 2)},c{high}"
        if level not in used:
            return number, level
    raise Conflict("all SELinux levels are in use: remove some containers")


def choose_labels(
    host_config: HostConfig,
    defaults: PolicyContexts,
    free_level: str,
    joined: Sequence[ContainerLabels] = (),
) -> ContainerLabels:
    """Return a new container's labels. `joined` holds the labels of its PID/IPC namespace owners.

    Errors:  InvalidArgument.
    """
    options = parse_security_options(host_config.SecurityOpt, no_new_privileges=False)
    fields = {"level": free_level, **dict(map(_parse_option, options.labels))}
    process = _with_fields(defaults.process, **fields)
    mount = _with_fields(
        defaults.file,
        user=fields.get("user", ""),
        type=fields.get("filetype", ""),
        level=fields["level"],
    )
    if options.labels:
        return ContainerLabels(process, mount)
    has_host_access = host_config.Privileged or "host" in {host_config.PidMode, host_config.IpcMode}
    if options.is_label_disabled or has_host_access:
        return ContainerLabels("", mount)
    if len({labels.process for labels in joined}) > 1:
        raise InvalidArgument("--pid and --ipc name containers with different SELinux labels")
    return joined[0] if joined else ContainerLabels(process, mount)


def to_shared(label: str) -> str:
    """Return a file label without categories, which every container may use."""
    return _with_fields(label, level="s0")


def _parse_option(option: str) -> tuple[str, str]:
    if not _OPTION.fullmatch(option):
        raise InvalidArgument(
            f'bad label option "{option}": write disable, or user, role, type, level or filetype '
            "with a colon and a value, such as level:s0:c100,c200"
        )
    name, _, value = option.partition(":")
    return name, value


def _with_fields(label: str, **fields: str) -> str:
    parts = zip(_FIELDS, label.split(":", 3), strict=True)
    return ":".join(fields.get(name) or value for name, value in parts)


def is_system_path(path: str, daemon_roots: Iterable[str]) -> bool:
    """Return whether the host or the daemon depends on the labels at a resolved path."""
    return bool(_SYSTEM_PATH.fullmatch(path)) or any(
        PurePosixPath(root).is_relative_to(path) or posixpath.dirname(path) == root
        for root in daemon_roots
    )


def get_relabel_mode(mount: MountRecord, host_config: HostConfig) -> str:
    """Return SHARED, PRIVATE, or "" for a mount that keeps its labels."""
    options = mount.mode.split(",")
    if mount.kind == "volume" and PRIVATE not in options:
        return SHARED
    # Don't relabel `--volumes-from` mounts: they inherit the other container's mode, and `:Z` would
    # lock that container out of its files.
    own_targets = {
        posixpath.normpath(bind.split(":")[1]).lstrip("/")
        for bind in host_config.Binds or []
        if ":" in bind
    }
    if mount.destination.lstrip("/") not in own_targets:
        return ""
    return next((mode for mode in (SHARED, PRIVATE) if mode in options), "")
