"""Read a service's `volumes` and `tmpfs`, and convert them to mounts."""

from __future__ import annotations

import re
from typing import Any, Final

from msgspec import UNSET

from skep.api.go_text import parse_size
from skep.api.mount_targets import clean_target
from skep.api.types.containers import (
    BindOptions,
    ClusterOptions,
    ImageOptions,
    Mount,
    TmpfsOptions,
    VolumeDriverConfig,
    VolumeOptions,
)
from skep.client.compose.core import readers as r
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import InvalidValue, Report
from skep.client.compose.core.support import (
    by_stack_defaults,
    compose_only,
    ignored,
    ignored_by_docker,
)
from skep.client.compose.core.values import Section, Value

_PROPAGATIONS: Final = ("private", "rprivate", "shared", "rshared", "slave", "rslave")
_DRIVE: Final = r"[A-Za-z]:"
# A single letter before a colon is a Windows drive, as in Docker.
_FIELD: Final = rf"(?:{_DRIVE}[^:]*|(?!{_DRIVE})[^:]+)"
_SHORT_FORM: Final = re.compile(rf"({_FIELD})(?::({_FIELD})(?::([^:]+))?)?")
_HOST_PATH: Final = re.compile(rf"[./~]|\\\\|{_DRIVE}")
_LEADING_VARIABLE: Final = re.compile(r"\$\{?(\w+)")
_DEFAULT_TMPFS_OPTIONS: Final = ("", "rw", "noexec", "nosuid", "nodev")
_OPTION_SECTIONS: Final = ("bind", "volume", "tmpfs", "image")
_MACOS_OPTIONS: Final = ("cached", "delegated", "consistent")
_NO_SELINUX: Final = "a service's mounts are not relabelled for SELinux"


def _read_short_form(value: Value) -> Section:
    """Read `[SOURCE:]TARGET[:OPTIONS]`."""
    match = _SHORT_FORM.fullmatch(value.as_text())
    if match is None:
        raise InvalidValue("must be TARGET, SOURCE:TARGET or SOURCE:TARGET:OPTIONS")
    source, target, options = match.groups("") if match[2] else ("", match[1], "")
    if not source and re.match(f"{_DRIVE}/", target):
        raise InvalidValue("a single letter stands for a Windows drive: use a longer volume name")
    kind = "bind" if _HOST_PATH.match(source) else "volume"
    mount = Section(value.location, type=kind, source=source, target=target)
    for option in filter(None, options.split(",")):
        if option in ("ro", "rw"):
            mount["read_only"] = option == "ro"
        elif option == "nocopy":
            mount["volume"] = Section(value.location, nocopy=True)
        elif option in _PROPAGATIONS:
            mount["bind"] = Section(value.location, propagation=option)
        elif option in ("z", "Z"):
            mount["relabel"] = option  # warned about later, unless the files are sent as configs
        elif option not in _MACOS_OPTIONS:
            report_problem = value.report.reject if value.report.is_compose else value.report.warn
            report_problem(
                value.location, "an option is unknown: write ro, rw, nocopy or a propagation"
            )
    return mount


_BIND: Final = {
    "propagation": r.read_text,
    "create_host_path": by_stack_defaults(ignored_by_docker(r.read_bool), r.read_bool),
    "recursive": ignored_by_docker(r.one_of("enabled", "disabled", "writable", "readonly")),
    "selinux": ignored(_NO_SELINUX),
}
_VOLUME: Final = {
    "nocopy": r.read_bool,
    "subpath": r.read_text,
    "labels": ignored_by_docker(r.assignments("")),
}
_TMPFS: Final = {"size": r.read_size, "mode": ignored_by_docker(r.read_file_mode)}
_read_long_form: Final = r.section_of(
    {
        "type": r.one_of(*_OPTION_SECTIONS, "cluster", "npipe"),
        "source": r.read_text,
        "target": r.read_text,
        "read_only": r.read_bool,
        "consistency": r.read_text,
        "bind": r.section_of(_BIND, docker_allows_others=True),
        "volume": r.section_of(_VOLUME, docker_allows_others=True),
        "tmpfs": r.section_of(_TMPFS, docker_allows_others=True),
        "image": compose_only(r.section_of({"subpath": r.read_text})),
    },
    required=["type", "target"],
)


def read_mount(value: Value) -> Section:
    """Read an item of `volumes`, and make the source of a bind mount absolute.

    In a stack with the 0.4.0 defaults, a bind mount records its `origin` (see `_find_origin`).
    """
    mount: Section = _read_long_form(value) if value.is_mapping else _read_short_form(value)
    kind = mount.get("type") or "volume"
    for key in _OPTION_SECTIONS:
        if key in mount and key != kind:
            text = f"a mount of the type {kind} cannot have {key} options"
            if not value.report.has_new_defaults:
                raise InvalidValue(text)
            if mount.pop(key):  # Compose also ignores these options
                value.report.warn(value.location, f"ignored: {text}")
    if kind not in ("volume", "tmpfs") and not mount.get("source"):
        raise InvalidValue(f"a mount of the type {kind} needs a source")
    if kind == "bind":
        written, mount["source"] = mount["source"], value.scope.resolve_path(mount["source"])
        if value.report.has_new_defaults:
            mount.update(origin=_find_origin(value, written), is_short=not value.is_mapping)
    if value.report.has_new_defaults:
        if kind == "bind" and not mount["target"].startswith("/"):  # `/data:ro` is a common typo
            raise InvalidValue("the path in the container must be absolute")
        mount["target"] = _clean_target(mount["target"])
    return mount


def _find_origin(value: Value, source: str) -> str:
    """Classify a bind source by its base directory: `project`, `home`, or `node` if absolute."""
    written = dict(value.iterate_entries()).get("source", value) if value.is_mapping else value
    variable = _LEADING_VARIABLE.match(str(written.node.content))
    if source.startswith("~") or (variable and variable[1] == "HOME"):
        return "home"
    is_relative = value.scope.resolve_path(source) != source
    return "project" if is_relative or (variable and variable[1] == "PWD") else "node"


def _clean_target(target: str) -> str:
    """Normalize a mount target as Compose does: `/data/` becomes `/data`."""
    return target and clean_target(target)


def read_tmpfs(value: Value) -> Section:
    """Read an item of `tmpfs`, `TARGET[:OPTIONS]`, into the long form of a mount."""
    target, _, options = value.as_text().partition(":")
    target = _clean_target(target) if value.report.has_new_defaults else target
    tmpfs = Section(value.location)
    mount = Section(value.location, type="tmpfs", target=target, tmpfs=tmpfs)
    for option in options.split(","):
        name, _, text = option.partition("=")
        if name == "size" and (size := parse_size(text)) is not None:
            tmpfs["size"] = size
        elif name == "mode" and re.fullmatch("[0-7]{1,5}", text):
            tmpfs["mode"] = int(text, 8)
        elif option == "exec":
            tmpfs["exec"] = True
        elif option == "ro":
            mount["read_only"] = True
        elif option not in _DEFAULT_TMPFS_OPTIONS:
            raise InvalidValue("a service's tmpfs has only the options size, mode, exec and ro")
    return mount


def convert_mounts(service: Section, namespace: Namespace) -> list[Mount]:
    """Return the mounts for a service's `volumes`, `tmpfs` and `shm_size`."""
    mounts = [*service.get("volumes", ()), *service.get("tmpfs", ())]
    if size := service.get("shm_size"):
        target = "/dev/shm"  # noqa: S108 - in the container
        mounts.append(Section(service.location, type="tmpfs", target=target, tmpfs={"size": size}))
    if namespace.report.has_new_defaults:  # as in the engine, explicit mounts override `shm_size`
        first_by_target: dict[str, Section] = {}
        mounts = [
            mount for mount in mounts if first_by_target.setdefault(mount["target"], mount) is mount
        ]
    return [_convert_mount(mount, namespace) for mount in mounts]


def _convert_mount(mount: Section, namespace: Namespace) -> Mount:
    kind, source = mount.get("type", ""), mount.get("source", "")
    options: dict[str, Any] = {}
    _report_relabel(mount, namespace.report)
    if kind in ("volume", "") and source:
        source, volume = namespace.find("volumes", source, mount.location)
        options["VolumeOptions"] = _convert_volume(mount.get("volume", {}), volume, namespace)
    elif kind == "cluster":
        if not source.startswith("group:"):
            source, _ = namespace.find("volumes", source, mount.location)
        options["ClusterOptions"] = ClusterOptions()
    elif "bind" in mount:
        options["BindOptions"] = _convert_bind(mount["bind"])
    elif "tmpfs" in mount:
        options["TmpfsOptions"] = TmpfsOptions(
            SizeBytes=mount["tmpfs"].get("size") or UNSET,
            Mode=mount["tmpfs"].get("mode") or UNSET,
            Options=[["exec"]] if "exec" in mount["tmpfs"] else UNSET,
        )
    elif "image" in mount:
        options["ImageOptions"] = ImageOptions(Subpath=mount["image"].get("subpath") or UNSET)
    elif any(mount.get("volume", {}).values()):
        namespace.report.warn(mount.location, "the options of a volume without a name are ignored")
    return Mount(
        Type=kind,
        Source=source or UNSET,
        Target=mount["target"],
        ReadOnly=mount.get("read_only") or UNSET,
        Consistency=mount.get("consistency") or UNSET,
        **options,
    )


def _report_relabel(mount: Section, report: Report) -> None:
    if not (option := mount.get("relabel")):
        return
    if not report.has_new_defaults:
        report.warn(mount.location, f"the option {option} is ignored: {_NO_SELINUX}")
    elif mount["type"] == "bind":  # nodes relabel volumes automatically
        text = "z and Z are ignored on bind mounts: if nodes have selinux-enabled, use volumes"
        report.warn_once(mount.location, text)


def _convert_bind(bind: Section) -> BindOptions:
    recursive = bind.get("recursive")
    return BindOptions(
        Propagation=bind.get("propagation") or UNSET,
        CreateMountpoint=bind.get("create_host_path") or UNSET,
        NonRecursive=recursive == "disabled" or UNSET,
        ReadOnlyNonRecursive=recursive == "writable" or UNSET,
        ReadOnlyForceRecursive=recursive == "readonly" or UNSET,
    )


def _convert_volume(options: Section, volume: Section, namespace: Namespace) -> VolumeOptions:
    labels = namespace.add_label({**volume.get("labels", {}), **options.get("labels", {})})
    driver = VolumeDriverConfig(
        Name=volume.get("driver") or UNSET, Options=dict(volume.get("driver_opts", {})) or UNSET
    )
    return VolumeOptions(
        NoCopy=options.get("nocopy") or UNSET,
        Subpath=options.get("subpath") or UNSET,
        Labels=UNSET if volume.get("external") else labels,
        DriverConfig=driver if volume.get("driver") or "driver_opts" in volume else UNSET,
    )
