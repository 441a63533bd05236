"""Apply the service labels that give a task's container access to the host.

The `skep.host.…` labels grant privileges, such as devices and host namespaces. The socket labels
give the task a limited socket: an Engine API socket whose requests are restricted to one role and
one access scope.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from skep.api.access.principal import STACK_SCOPE_PREFIX, Principal, PrincipalKind
from skep.api.errors import Forbidden
from skep.api.labels import host_access, limited_socket
from skep.api.labels.host_access import HostAccess
from skep.api.labels.limited_socket import LimitedSocket
from skep.api.labels.table.privileges import DEVICE, HOST_DEVICES, RESERVED_DEVICES, SOCKET_SCOPE
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.containers import DeviceMapping, DeviceRequest, HostConfig
from skep.api.types.resources import GenericResource


class PrivilegeNotAllowed(Forbidden):
    """A task has a label whose privilege this node does not allow."""

    def __init__(self, label: str, privilege: str) -> None:
        super().__init__(
            f"this node does not allow the label {label}: add {privilege} to "
            "allow-service-privileges in its daemon.json"
        )


def with_host_access(
    config: HostConfig, task: AssignedTask, allowed: Collection[str]
) -> HostConfig:
    """Return a container's settings with the privileges that its task's labels ask for.

    allowed: the privileges that the node allows.
    Errors:  PrivilegeNotAllowed, InvalidSpec.
    """
    access = host_access.parse_host_access(task.ServiceLabels)
    if access is None:
        return config
    for label, privilege in access.privileges.items():
        if privilege not in allowed:
            raise PrivilegeNotAllowed(label, privilege)
    devices = list(_list_devices(access, task.GenericResources))
    paths = [device for device in devices if device.startswith("/")]
    cdi_names = [device for device in devices if not device.startswith("/")]
    modes = dict.fromkeys(access.namespaces, "host")
    return replace(
        config,
        Privileged=access.is_privileged,
        Devices=[_parse_device_mapping(path) for path in paths] or None,
        DeviceCgroupRules=list(access.device_rules) or None,
        DeviceRequests=list(_list_requests(cdi_names, access.gpus)) or None,
        PidMode=modes.get("pid", ""),
        IpcMode=modes.get("ipc", ""),
        UTSMode=modes.get("uts", ""),
        UsernsMode=modes.get("userns", ""),
        CgroupnsMode=modes.get("cgroup", ""),
        SecurityOpt=[*(config.SecurityOpt or ()), *access.security_options] or None,
    )


def _list_devices(access: HostAccess, resources: Sequence[GenericResource]) -> Iterator[str]:
    """Yield the requested devices, expanding `reserved` to the devices that the task reserved."""
    yield from (device for device in access.devices if device != RESERVED_DEVICES)
    if RESERVED_DEVICES not in access.devices:
        return
    names = (item.NamedResourceSpec.Value for item in resources if item.NamedResourceSpec)
    reserved = [name for name in names if DEVICE.fullmatch(name)]
    if not reserved:
        raise HOST_DEVICES.error(
            "none of the reserved resources names a device: write this node's "
            "node-generic-resources as KIND=VENDOR/CLASS=NAME or KIND=/dev/NAME",
        )
    yield from reserved


def _parse_device_mapping(text: str) -> DeviceMapping:
    """Parse a device mapping of the form `SOURCE[:TARGET][:PERMISSIONS]`."""
    parts = text.split(":")
    permissions = "rwm" if parts[-1].startswith("/") else parts.pop()
    return DeviceMapping(
        PathOnHost=parts[0], PathInContainer=parts[-1], CgroupPermissions=permissions
    )


def _list_requests(cdi_names: list[str], gpus: str) -> Iterator[DeviceRequest]:
    """Yield the requests that `docker run` sends for `--device` with CDI names and for `--gpus`."""
    if cdi_names:
        yield DeviceRequest(Driver="cdi", DeviceIDs=cdi_names)
    if gpus.startswith("device="):
        ids = gpus.removeprefix("device=").split(",")
        yield DeviceRequest(DeviceIDs=ids, Capabilities=[["gpu"]])
    elif gpus:
        yield DeviceRequest(Count=-1 if gpus == "all" else int(gpus), Capabilities=[["gpu"]])


def build_principal(task: AssignedTask, socket: LimitedSocket) -> Principal:
    """Return the principal for all requests on a task's socket. Errors: InvalidSpec."""
    if not (socket.scope or task.Owner):
        raise SOCKET_SCOPE.error(limited_socket.NO_STACK_MESSAGE)
    return Principal(
        PrincipalKind.SERVICE,
        task.ServiceName,
        role=socket.role,
        scope=socket.scope or STACK_SCOPE_PREFIX + task.Owner,
    )


def build_socket_labels(task: AssignedTask) -> dict[str, str]:
    """Return container labels that record the role and scope of the task's socket.

    They are used to authorize exec requests for the container.

    Errors:  InvalidSpec.
    """
    socket = limited_socket.parse_socket(task.ServiceLabels)
    if socket is None:
        return {}
    return {
        limited_socket.CONTAINER_ROLE: socket.role,
        limited_socket.CONTAINER_SCOPE: socket.scope,
    }
