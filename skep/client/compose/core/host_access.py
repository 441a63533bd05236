"""Read the keys that give a service privileges on its node, and convert them to labels."""

from __future__ import annotations

from typing import Any, Final

from skep.api.labels.table.privileges import (
    DEVICE,
    HOST_DEVICE_RULES,
    HOST_DEVICES,
    HOST_GPUS,
    HOST_NAMESPACES,
    HOST_PRIVILEGED,
    HOST_SECURITY_OPTIONS,
)
from skep.client.compose.core import readers as r
from skep.client.compose.core.report import InvalidValue, Report
from skep.client.compose.core.security import list_label_only_security_options
from skep.client.compose.core.support import ignored, ignored_by_docker, refused
from skep.client.compose.core.values import Section, Value

_NAMESPACES: Final = {
    "pid": "pid", "ipc": "ipc", "uts": "uts", "userns_mode": "userns",
    "cgroup": "cgroup", "cgroupns_mode": "cgroup",
}  # fmt: skip
_CDI_REASON: Final = "the node's CDI specification describes the device"
_read_strings: Final = r.list_of(r.read_text)
_DEVICE_FIELDS: Final = ("source", "target", "permissions")
_read_long_device: Final = r.section_of(
    dict.fromkeys(_DEVICE_FIELDS, r.read_text), required=["source"]
)


def read_namespace(value: Value) -> Any:
    """Read a namespace mode, such as the value of `pid` or `ipc`."""
    if value.as_text() == "host":
        return ignored_by_docker(r.read_text)(value)
    return refused("a task has its own namespaces, or those of the host", "private")(value)


def read_device(value: Value) -> str:
    """Read an item of `devices`, and return its short form."""
    if value.is_mapping:
        parts = _read_long_device(value)
        text = ":".join(filter(None, map(parts.get, _DEVICE_FIELDS)))
    else:
        text = value.as_text()
    if not DEVICE.fullmatch(text):
        raise InvalidValue("must be /dev/NAME[:/dev/TARGET][:rwm] or VENDOR/CLASS=NAME")
    return text


def _read_count(value: Value) -> str:
    return "all" if value.as_text() in ("all", "-1") else str(r.read_count(value))


_REQUEST_KEYS: Final[dict[str, r.Reader]] = {
    "count": _read_count,
    "device_ids": _read_strings,
    "options": refused(_CDI_REASON),
}
DEVICE_REQUESTS: Final = r.list_of(
    r.section_of({**_REQUEST_KEYS, "driver": r.read_text, "capabilities": _read_strings})
)
_read_gpu_requests: Final = r.list_of(
    r.section_of(
        {
            **_REQUEST_KEYS,
            "driver": ignored(_CDI_REASON, "nvidia"),
            "capabilities": ignored(_CDI_REASON),
        }
    )
)


def read_gpus(value: Value) -> Any:
    """Read `gpus`: `all`, or a list of requests."""
    if value.is_list:
        return _read_gpu_requests(value)
    return [Section(value.location)] if r.one_of("all")(value) else []


def convert_host_access(service: Section, report: Report) -> dict[str, list[str]]:
    """Convert a service's host access keys to the entries of each `skep.host.*` label."""
    reservations = service.get("deploy", {}).get("resources", {}).get("reservations", {})
    devices, gpu_requests = list(service.get("devices", ())), list(service.get("gpus", ()))
    for request in reservations.get("devices", ()):
        if request.get("driver") == "cdi":
            devices += request.get("device_ids", ())
        elif "gpu" in request.get("capabilities", ()):
            gpu_requests.append(request)
        else:
            report.reject(request.location, "needs the capability gpu, or the driver cdi")
    for request in gpu_requests[1:]:
        report.reject(request.location, "a service has only one request for GPUs")
    entries = {
        HOST_PRIVILEGED.name: ["true"] if service.get("privileged") else [],
        HOST_DEVICES.name: devices,
        HOST_DEVICE_RULES.name: service.get("device_cgroup_rules", []),
        HOST_GPUS.name: [_convert_gpus(request, report) for request in gpu_requests[:1]],
        HOST_NAMESPACES.name: [name for key, name in _NAMESPACES.items() if key in service],
        HOST_SECURITY_OPTIONS.name: list_label_only_security_options(
            service.get("security_opt", ())
        ),
    }
    labels = service.get("deploy", {}).get("labels", {})
    for label in (HOST_PRIVILEGED.name, HOST_GPUS.name):
        if entries[label] and label in labels:
            report.reject(labels.locate(label), "a key of the service also sets it: remove one")
    return entries


def _convert_gpus(request: Section, report: Report) -> str:
    count: str = request.get("count", "all")
    if not request.get("device_ids"):
        return count
    if "count" in request:
        report.reject(request.locate("count"), "cannot be combined with device_ids")
    return "device=" + ",".join(request["device_ids"])
