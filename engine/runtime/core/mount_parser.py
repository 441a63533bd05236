"""Parse one entry of `Binds` (`-v src:dst:opts`), `Mounts` (`--mount`) or `Tmpfs`.

Validation rules and error messages match Engine API 1.56 and Docker.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from msgspec.structs import replace

from engine.core.volume import check_name, is_plugin
from engine.runtime.core.mount_record import MountRecord
from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target
from skep.api.types.containers import Mount, TmpfsOptions

_PROPAGATION = frozenset({"private", "rprivate", "shared", "rshared", "slave", "rslave"})
# Go's FileMode has its own bits for a directory, setuid, setgid and sticky; Docker ignores them.
_GO_MODE_FLAGS = 1 << 31 | 1 << 23 | 1 << 22 | 1 << 20
# Maps each option of `-v` to its category. A mode may have only one option of each category.
_OPTION_CATEGORIES: Mapping[str, str] = {
    "rw": "access",
    "ro": "access",
    "z": "label",
    "Z": "label",
    "nocopy": "copy",
    "consistent": "consistency",
    "cached": "consistency",
    "delegated": "consistency",
    "default": "consistency",
    **dict.fromkeys(_PROPAGATION, "propagation"),
}


def parse_bind(text: str, volume_driver: str = "") -> MountRecord:
    """Parse a `Binds` entry: "dst", "src:dst" or "src:dst:mode"."""
    parts = text.split(":")
    if len(parts) == 2 and is_valid_mode(parts[1]) and not parts[1].startswith("/"):
        raise InvalidArgument(f"invalid volume specification: '{text}'")
    match parts:
        case [destination] if destination:
            return replace(
                anonymous_volume(check_destination(destination, text), volume_driver), mode="z"
            )
        case [source, destination] if source and destination:
            mode = ""
        case [source, destination, mode] if source and destination:
            pass
        case _:
            raise InvalidArgument(f"invalid volume specification: '{text}'")
    return _parse_bind_with_mode(source, destination, mode, volume_driver, text)


def parse_mount(mount: Mount) -> MountRecord:
    """Parse a `Mounts` entry. Errors: InvalidArgument."""
    if not mount.Target:
        raise _mount_error(mount, "field Target must not be empty")
    if not mount.Target.startswith("/"):
        raise _mount_error(
            mount, f"invalid mount path: '{mount.Target}' mount path must be absolute"
        )
    target = clean_target(mount.Target)
    if target == "/":
        raise _mount_error(mount, "invalid specification: destination can't be '/'")
    _check_options_match_type(mount)
    match mount.Type:
        case "bind":
            return _parse_bind_mount(mount, target)
        case "volume":
            return _parse_volume_mount(mount, target)
        case "tmpfs":
            if mount.Source:
                raise _mount_error(mount, "field Source must not be specified")
            return MountRecord(
                kind="tmpfs",
                destination=target,
                read_only=bool(mount.ReadOnly),
                options=_build_tmpfs_options(mount),
            )
        case "image":
            return _parse_image_mount(mount, target)
        case _:
            raise _mount_error(mount, "mount type unknown")


def parse_tmpfs(destination: str, options: str) -> MountRecord:
    """Parse a `Tmpfs` entry; `options` is comma-separated, as for mount(8)."""
    path = check_destination(destination, destination)
    parts = [option for option in options.split(",") if option not in {"", "defaults"}]
    access = [option for option in parts if option in {"ro", "rw"}]
    is_read_only = access[-1:] == ["ro"]
    return MountRecord(kind="tmpfs", destination=path, options=parts, read_only=is_read_only)


def _parse_bind_mount(mount: Mount, target: str) -> MountRecord:
    source = mount.Source or ""
    if not source:
        raise _mount_error(mount, "field Source must not be empty")
    if not source.startswith("/"):
        raise _mount_error(mount, f"invalid mount path: '{source}' mount path must be absolute")
    options = mount.BindOptions or None
    propagation = (options.Propagation if options else "") or ""
    if propagation and propagation not in _PROPAGATION:
        raise _mount_error(mount, f"invalid propagation mode: {propagation}")
    is_non_recursive = bool(options and options.ReadOnlyNonRecursive)
    is_force_recursive = bool(options and options.ReadOnlyForceRecursive)
    _check_recursive_read_only(
        mount, is_non_recursive=is_non_recursive, is_force_recursive=is_force_recursive
    )
    return MountRecord(
        kind="bind",
        destination=target,
        source=clean_target(source),
        read_only=bool(mount.ReadOnly),
        shallow_read_only=is_non_recursive,
        deep_read_only=is_force_recursive,
        propagation=propagation or "rprivate",
        default_propagation=not propagation,
        non_recursive=bool(options and options.NonRecursive),
        make_source=bool(options and options.CreateMountpoint),
    )


def _parse_volume_mount(mount: Mount, target: str) -> MountRecord:
    options = mount.VolumeOptions or None
    name = mount.Source or ""
    subpath = _parse_subpath(mount, (options.Subpath if options else "") or "")
    driver = (options.DriverConfig if options else None) or None
    driver_name = (driver.Name if driver else "") or ""
    if name and not is_plugin(driver_name):
        _check_volume_name(name)
    if subpath and not name:
        raise _mount_error(mount, "must not set Subpath when using anonymous volumes")
    return MountRecord(
        kind="volume",
        destination=target,
        volume=name,
        driver=driver_name,
        subpath=subpath,
        read_only=bool(mount.ReadOnly),
        mode="z",
        copy_up=not (options and options.NoCopy),
        anonymous=not name,
        volume_labels=(options.Labels if options else None) or None,
        volume_options=(driver.Options if driver else None) or None,
    )


def _check_volume_name(name: str) -> None:
    try:
        check_name(name)
    except InvalidArgument as error:
        raise InvalidArgument(f"create {name}: {error.message}") from error


def _parse_image_mount(mount: Mount, target: str) -> MountRecord:
    if not mount.Source:
        raise _mount_error(mount, "field Source must not be empty")
    options = mount.ImageOptions or None
    subpath = _parse_subpath(mount, (options.Subpath if options else "") or "")
    return MountRecord(
        kind="image",
        destination=target,
        source=mount.Source,
        subpath=subpath,
        read_only=True,
    )


def _check_recursive_read_only(
    mount: Mount, *, is_non_recursive: bool, is_force_recursive: bool
) -> None:
    if not (is_non_recursive or is_force_recursive):
        return
    if is_non_recursive and is_force_recursive:
        raise _mount_error(
            mount, "mount options conflict: ReadOnlyNonRecursive && ReadOnlyForceRecursive"
        )
    if not mount.ReadOnly:
        name = "ReadOnlyNonRecursive" if is_non_recursive else "ReadOnlyForceRecursive"
        raise _mount_error(mount, f"{name} needs ReadOnly")


def _parse_subpath(mount: Mount, text: str) -> str:
    subpath = text and posixpath.normpath(text)
    if subpath.startswith("/") or ".." in subpath.split("/"):
        raise _mount_error(mount, f"subpath must be a relative path within the {mount.Type}")
    if "\0" in text:
        raise _mount_error(mount, "a path cannot contain a NUL character")
    return subpath


def _parse_bind_with_mode(
    source: str, target: str, mode: str, driver: str, text: str
) -> MountRecord:
    if not is_valid_mode(mode):
        raise InvalidArgument(f"invalid mode: {mode}")
    kind = "bind" if source.startswith("/") else "volume"
    destination = check_destination(target, text, f'invalid mount config for type "{kind}": ')
    options = [option for option in mode.split(",") if option]
    propagation = next((option for option in options if option in _PROPAGATION), "")
    if source.startswith("/"):
        if "nocopy" in options:
            raise _wrong_option_error(text, "bind", "VolumeOptions")
        return MountRecord(
            kind="bind",
            destination=destination,
            source=clean_target(source),
            read_only="ro" in options,
            propagation=propagation or "rprivate",
            default_propagation=not propagation,
            mode=mode,
            make_source=True,
        )
    if propagation:
        raise _wrong_option_error(text, "volume", "BindOptions")
    if not is_plugin(driver):
        _check_volume_name(source)
    return MountRecord(
        kind="volume",
        destination=destination,
        volume=source,
        driver=driver,
        read_only="ro" in options,
        mode=mode or "z",
        copy_up="nocopy" not in options,
    )


def is_valid_mode(mode: str) -> bool:
    """Return whether a `-v` mode has only known options, at most one of each category."""
    seen: set[str] = set()
    for option in filter(None, mode.split(",")):
        category = _OPTION_CATEGORIES.get(option)
        if category is None or category in seen:
            return False
        seen.add(category)
    return True


def anonymous_volume(destination: str, driver: str) -> MountRecord:
    """Return a mount record for an anonymous volume, which is named later."""
    return MountRecord(
        kind="volume",
        destination=destination,
        driver=driver or "local",
        copy_up=True,
        anonymous=True,
    )


def _wrong_option_error(text: str, kind: str, field_name: str) -> InvalidArgument:
    return InvalidArgument(
        f"invalid volume specification: '{text}': "
        f'invalid mount config for type "{kind}": field {field_name} must not be specified'
    )


def check_destination(path: str, text: str, error_prefix: str = "") -> str:
    """Return a mount's normalized destination. Errors: InvalidArgument, which quotes `text`."""
    if not path.startswith("/"):
        raise InvalidArgument(
            f"invalid volume specification: '{text}': {error_prefix}invalid mount path: '{path}' "
            "mount path must be absolute"
        )
    if "\0" in path:
        raise InvalidArgument("invalid mount path: a path cannot contain a NUL character")
    clean = clean_target(path)
    if clean == "/":
        raise InvalidArgument(
            f"invalid volume specification: '{text}': {error_prefix}invalid specification: "
            "destination can't be '/'"
        )
    return clean


def _check_options_match_type(mount: Mount) -> None:
    by_type = {
        "bind": ("BindOptions", mount.BindOptions),
        "volume": ("VolumeOptions", mount.VolumeOptions),
        "tmpfs": ("TmpfsOptions", mount.TmpfsOptions),
        "image": ("ImageOptions", mount.ImageOptions),
    }
    if mount.Type not in by_type:
        raise _mount_error(mount, "mount type unknown")
    for kind, (name, options) in by_type.items():
        if kind != mount.Type and options:
            raise _mount_error(mount, f"field {name} must not be specified")
    if "\0" in mount.Target or "\0" in (mount.Source or ""):
        raise _mount_error(mount, "a path cannot contain a NUL character")


def _build_tmpfs_options(mount: Mount) -> list[str]:
    options = mount.TmpfsOptions or TmpfsOptions()
    if (options.SizeBytes or 0) < 0:
        raise _mount_error(mount, "size must not be negative")
    if not 0 <= (options.Mode or 0) & ~_GO_MODE_FLAGS <= 0o7777:
        raise _mount_error(mount, f"invalid mode: {options.Mode}")
    mount_options = []
    if options.SizeBytes:
        mount_options.append(f"size={options.SizeBytes}")
    if options.Mode:
        mount_options.append(f"mode={options.Mode & 0o7777:o}")
    mount_options.extend("=".join(pair) for pair in options.Options or [])
    return mount_options


def _mount_error(mount: Mount, reason: str) -> InvalidArgument:
    return InvalidArgument(f'invalid mount config for type "{mount.Type}": {reason}')
