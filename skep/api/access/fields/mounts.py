"""Compute the entitlements that mounts and volume options require; validate `HostPaths`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final

from skep.api.access.fields.rules import require_if
from skep.api.access.rights import Requirement
from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target, is_runtime_target
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.containers import BindOptions, Mount, TmpfsOptions, VolumeDriverConfig

_READ_ONLY_SUFFIX: Final = ":ro"
_BIND_FLAGS: Final = frozenset({"bind", "rbind"})
_HARMLESS_FLAGS: Final = frozenset(
    {"", "defaults", "ro", "rw", "exec", "noexec", "suid", "nosuid", "nodev", "noatime", "relatime"}
)
_TMPFS_OPTIONS: Final = _HARMLESS_FLAGS | {"size", "mode", "uid", "gid", "nr_inodes"}


def list_mount_requirements(
    mount: Mount, scope: AccessScope | None, field: str
) -> list[Requirement]:
    """Return the requirements of a mount. The options of an existing volume are not checked."""
    requirements = list_target_requirements(mount.Target, field)
    match mount.Type:
        case "bind":
            bind = mount.BindOptions or BindOptions()
            return requirements + list_bind_requirements(
                mount.Source or "",
                scope,
                field,
                is_read_only=bool(mount.ReadOnly) and not bind.ReadOnlyNonRecursive,
                propagation=bind.Propagation or "",
            )
        case "volume":
            options = mount.VolumeOptions
            driver = (options and options.DriverConfig) or VolumeDriverConfig()
            name, driver_options = driver.Name or "", driver.Options or {}
            return requirements + list_volume_requirements(name, driver_options, scope, field)
        case "tmpfs":
            pairs = (mount.TmpfsOptions or TmpfsOptions()).Options or []
            return requirements + list_tmpfs_requirements(map("=".join, pairs), field)
        case "cluster" if scope is not None and mount.Source in scope.Volumes:
            return requirements
        case "image":
            return requirements
        case _:
            return [Requirement(f"{field} of the type {mount.Type}", None)]


def list_target_requirements(target: str, field: str) -> list[Requirement]:
    """Return the requirements of a mount's path in the container."""
    path = clean_target(target)
    return require_if(is_runtime_target(path), f"{field} at {path}", Entitlement.SECURITY_OPTIONS)


def list_bind_requirements(
    source: str,
    scope: AccessScope | None,
    field: str,
    *,
    is_read_only: bool = False,
    propagation: str = "",
) -> list[Requirement]:
    """Return the requirements of a bind mount; none if the scope allows that exact host path."""
    is_allowed = propagation not in {"shared", "rshared"} and any(
        path == PurePosixPath(source) and (is_writable or is_read_only)
        for path, is_writable in map(_parse_host_path, scope.HostPaths if scope else ())
    )
    field = f"{field} (the scope's host-paths do not allow this mount of {source})"
    return require_if(not is_allowed, field, Entitlement.HOST_PATHS)


def list_volume_requirements(
    driver: str, options: Mapping[str, str], scope: AccessScope | None, field: str
) -> list[Requirement]:
    """Return the requirements of a volume's driver. The local driver can mount any path or disk."""
    if driver not in {"", "local"}:
        return [Requirement(f"{field} with the volume driver {driver}", None)]
    if not any(options.values()):
        return []
    flags = options.get("o", "").split(",")
    if options.keys() <= {"type", "device", "o"}:
        if is_bind_volume(options) and {*flags} <= _BIND_FLAGS | _HARMLESS_FLAGS:
            # The kernel ignores `ro` when it creates a bind mount.
            return list_bind_requirements(options.get("device", ""), scope, field)
        if options.get("type") == "tmpfs":
            return list_tmpfs_requirements(flags, field)
    return [Requirement(f"{field} with options of the local driver", Entitlement.HOST_PATHS)]


def is_bind_volume(options: Mapping[str, str]) -> bool:
    """Return whether the options of a local volume describe a bind mount."""
    return not _BIND_FLAGS.isdisjoint(options.get("o", "").split(","))


def list_tmpfs_requirements(options: Iterable[str], field: str) -> list[Requirement]:
    """Return the requirements of a tmpfs. Options such as `bind` would change the mount type."""
    names = {option.partition("=")[0] for text in options for option in text.split(",")}
    return [
        Requirement(f"{field} with the option {name}", Entitlement.HOST_PATHS)
        for name in sorted(names - _TMPFS_OPTIONS)
    ]


def check_host_paths(scopes: Sequence[AccessScope]) -> None:
    """Reject relative host paths, and paths that a container could replace with a symbolic link.

    Errors:  InvalidArgument.
    """
    paths = [_parse_host_path(text) for scope in scopes for text in scope.HostPaths]
    writable_paths = {path for path, is_writable in paths if is_writable}
    for path, _ in paths:
        if not path.is_absolute() or ".." in path.parts:
            raise InvalidArgument(f"the host path {path} must be absolute, and must not contain ..")
        if "*" in str(path):
            raise InvalidArgument(f"the host path {path} is a pattern: list each path exactly")
        if parents := writable_paths.intersection(path.parents):
            raise InvalidArgument(
                f"the host path {path} is below the writable host path {min(parents)}, so a "
                "container could replace it with a symbolic link: list only one of them"
            )


def _parse_host_path(text: str) -> tuple[PurePosixPath, bool]:
    """Parse an entry of `HostPaths` into (path, is_writable)."""
    return PurePosixPath(text.removesuffix(_READ_ONLY_SUFFIX)), not text.endswith(_READ_ONLY_SUFFIX)
