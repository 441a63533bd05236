"""Container Device Interface (CDI): resolve `--gpus` and `--device`, and edit the OCI spec.

A vendor's specification lists devices of a kind ("nvidia.com/gpu"), each with the edits that a
container needs: device nodes, mounts, environment variables and hooks.
Source:  Container Device Interface specification 0.8.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any

from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.types.containers import DeviceRequest

_KIND = re.compile(r"[A-Za-z][\w.-]*[A-Za-z0-9]/[A-Za-z][\w.-]*")
_GPU_KINDS = ("nvidia.com/gpu", "amd.com/gpu")
_ALL = "all"
_DRIVER = "cdi"


class DeviceNode(Struct, frozen=True, kw_only=True, rename="camel"):
    """A device node to create; missing values are taken from the device node on the host."""

    path: str
    host_path: str = ""
    type: str = ""
    major: int = 0
    minor: int = 0
    file_mode: int | None = None
    permissions: str = ""
    uid: int | None = None
    gid: int | None = None


class CdiMount(Struct, frozen=True, kw_only=True, rename="camel"):
    """A mount to add."""

    host_path: str
    container_path: str
    options: list[str] = []
    type: str = "bind"


class Hook(Struct, frozen=True, kw_only=True, rename="camel"):
    """An OCI hook, which the runtime runs at a stage of the container's lifecycle."""

    hook_name: str
    path: str
    args: list[str] = []
    env: list[str] = []
    timeout: int | None = None


class Edits(Struct, frozen=True, kw_only=True, rename="camel"):
    """Changes to a container's configuration."""

    env: list[str] = []
    device_nodes: list[DeviceNode] = []
    hooks: list[Hook] = []
    mounts: list[CdiMount] = []
    additional_gids: list[int] = field(name="additionalGids", default_factory=list)


class CdiDevice(Struct, frozen=True, kw_only=True, rename="camel"):
    """A device defined in a CDI spec."""

    name: str
    container_edits: Edits = Edits()


class CdiSpec(Struct, frozen=True, kw_only=True, rename="camel"):
    """A CDI spec file. Its top-level edits apply whenever one of its devices is used."""

    cdi_version: str
    kind: str
    devices: list[CdiDevice] = []
    container_edits: Edits = Edits()


def is_valid(spec: CdiSpec) -> bool:
    """Return whether a CDI spec has a valid kind and declares its version."""
    return bool(_KIND.fullmatch(spec.kind)) and bool(spec.cdi_version)


def select_devices(
    requests: Iterable[DeviceRequest], specs: Sequence[CdiSpec]
) -> list[tuple[CdiSpec, CdiDevice]]:
    """Return the devices that match requests; a later specification overrides an earlier one.

    The "cdi" driver takes fully qualified device names. A request for the `gpu` capability without
    a driver selects GPUs from a CDI spec, by count or by name.
    Errors:  InvalidArgument with Docker's message.
    """
    selected: list[tuple[CdiSpec, CdiDevice]] = []
    for request in requests:
        names = (
            request.DeviceIDs or []
            if request.Driver == _DRIVER
            else _resolve_gpu_names(request, specs)
        )
        for name in names:
            device = _get_device(name, specs)
            if device not in selected:
                selected.append(device)
    return selected


def _get_device(name: str, specs: Sequence[CdiSpec]) -> tuple[CdiSpec, CdiDevice]:
    kind, _, device_name = name.partition("=")
    for spec in reversed(specs):
        for device in spec.devices:
            if spec.kind == kind and device.name == device_name:
                return spec, device
    raise InvalidArgument(f"CDI device injection failed: unresolvable CDI devices {name}")


def _resolve_gpu_names(request: DeviceRequest, specs: Sequence[CdiSpec]) -> list[str]:
    requests_gpu = any("gpu" in group for group in request.Capabilities or [])
    kinds = [kind for kind in _GPU_KINDS if any(spec.kind == kind for spec in specs)]
    if request.Driver:
        kinds = [kind for kind in kinds if kind.startswith(f"{request.Driver}.")]
    if not requests_gpu or not kinds:
        raise InvalidArgument(
            f'could not select device driver "{request.Driver}" '
            f"with capabilities: {_format_capabilities(request.Capabilities or [])}"
        )
    kind = kinds[0]
    names = [device.name for spec in specs if spec.kind == kind for device in spec.devices]
    return [f"{kind}={name}" for name in _select_gpus(request, names)]


def _select_gpus(request: DeviceRequest, names: Sequence[str]) -> list[str]:
    if request.DeviceIDs:
        return list(request.DeviceIDs)
    if request.Count < 0 and _ALL in names:
        return [_ALL]
    individual = [name for name in dict.fromkeys(names) if name != _ALL]
    numbered = [name for name in individual if name.isdecimal()] or individual
    if request.Count > len(numbered):
        raise InvalidArgument(
            f"CDI device injection failed: {request.Count} GPUs were requested, "
            f"the host has {len(numbered)}"
        )
    return numbered if request.Count < 0 else numbered[: request.Count]


def _format_capabilities(capabilities: Sequence[Sequence[str]]) -> str:
    """Return the capabilities in Go's format: [[gpu utility] [tpu]]."""
    lists = (" ".join(group) for group in capabilities)
    return f"[{' '.join(f'[{text}]' for text in lists)}]"


def collect_edits(devices: Sequence[tuple[CdiSpec, CdiDevice]]) -> list[Edits]:
    """Return the top-level edits of each CDI spec once, followed by the edits of each device."""
    specs: list[CdiSpec] = []
    for spec, _ in devices:
        if spec not in specs:
            specs.append(spec)
    return [
        *(spec.container_edits for spec in specs),
        *(device.container_edits for _, device in devices),
    ]


def apply_edits(spec: dict[str, Any], edits: Sequence[Edits]) -> None:
    """Apply the edits to config.json; device nodes must already have their type and numbers."""
    process, linux = spec["process"], spec["linux"]
    for edit in edits:
        names = {variable.partition("=")[0] for variable in edit.env}
        process["env"] = [
            variable for variable in process["env"] if variable.partition("=")[0] not in names
        ] + edit.env
        groups = process["user"].setdefault("additionalGids", [])
        groups += [gid for gid in edit.additional_gids if gid not in groups]
        for node in edit.device_nodes:
            linux["devices"] = [
                device for device in linux["devices"] if device["path"] != node.path
            ]
            linux["devices"].append(_to_oci_device(node))
            linux["resources"].setdefault("devices", []).append(_to_cgroup_rule(node))
        spec["mounts"] += [_to_oci_mount(mount) for mount in edit.mounts]
        for hook in edit.hooks:
            spec.setdefault("hooks", {}).setdefault(hook.hook_name, []).append(_to_oci_hook(hook))


def _to_oci_device(node: DeviceNode) -> dict[str, Any]:
    result: dict[str, Any] = {
        "path": node.path,
        "type": node.type,
        "major": node.major,
        "minor": node.minor,
        "uid": node.uid or 0,
        "gid": node.gid or 0,
    }
    return result if node.file_mode is None else result | {"fileMode": node.file_mode}


def _to_cgroup_rule(node: DeviceNode) -> dict[str, Any]:
    return {
        "allow": True,
        "type": node.type,
        "major": node.major,
        "minor": node.minor,
        "access": node.permissions or "rwm",
    }


def _to_oci_mount(mount: CdiMount) -> dict[str, Any]:
    return {
        "destination": mount.container_path,
        "type": mount.type,
        "source": mount.host_path,
        "options": mount.options or ["rbind", "rprivate"],
    }


def _to_oci_hook(hook: Hook) -> dict[str, Any]:
    result: dict[str, Any] = {"path": hook.path, "args": hook.args, "env": hook.env}
    return result if hook.timeout is None else result | {"timeout": hook.timeout}
