"""Messages of Docker's secret driver protocol, and validation of driver-backed secrets.

Source: the field names and numbers of SwarmKit's manager/drivers.
"""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import is_reloading
from manager.state.objects.secret import Secret
from manager.state.objects.task import Task
from manager.state.queries.secret_versions import VERSION_OF_LABEL, get_original_name
from skep.api.cluster_errors import InvalidSpec
from skep.api.plugins.names import is_plugin_name
from skep.api.types.cluster_networks import EndpointSpec
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskState

CAPABILITY: Final = "secretprovider"
GET_SECRET: Final = "SecretProvider.GetSecret"  # noqa: S105 - the name of a method

# The protocol encodes the API's enum names as numbers. The defaults (vip, tcp, ingress) are 0.
_ENUM_VALUES: Final = {"dnsrr": 1, "udp": 1, "sctp": 2, "host": 1}

_WORD_WITH_DIGIT: Final = re.compile(r"\S*[0-9]\S*")


class DriverPort(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A published port of the service."""

    Name: str = ""
    Protocol: int = 0
    TargetPort: int = 0
    PublishedPort: int = 0
    PublishMode: int = 0


class DriverEndpointSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The endpoint of the service."""

    Mode: int = 0
    Ports: list[DriverPort] = field(default_factory=list)


class DriverRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The request for the value of a secret for one task."""

    SecretName: str
    SecretLabels: dict[str, str] = field(default_factory=dict)
    ServiceID: str
    ServiceName: str
    ServiceHostname: str = ""
    ServiceLabels: dict[str, str] = field(default_factory=dict)
    ServiceEndpointSpec: DriverEndpointSpec
    TaskID: str
    TaskName: str
    TaskImage: str
    NodeID: str


class DriverResponse(Struct, frozen=True, kw_only=True):
    """A secret's value. With DoNotReuse, it is valid only for the requesting task."""

    Value: bytes = b""
    DoNotReuse: bool = False

    def __repr__(self) -> str:
        return f"DriverResponse(DoNotReuse={self.DoNotReuse})"


def build_request(secret: Secret, task: Task) -> DriverRequest:
    """Build a task's request. The protocol has no driver options, so they are sent as labels."""
    options = {} if secret.spec.Driver is None else secret.spec.Driver.Options
    labels = {**options, **secret.spec.Labels}
    labels.pop(VERSION_OF_LABEL, None)
    container = task.spec.ContainerSpec or ContainerSpec()
    return DriverRequest(
        SecretName=get_original_name(secret),
        SecretLabels=labels,
        ServiceID=task.service_id,
        ServiceName=task.service_name,
        ServiceHostname=container.Hostname,
        ServiceLabels=task.service_labels,
        ServiceEndpointSpec=_convert_endpoint(task.endpoint.Spec),
        TaskID=task.id,
        TaskName=task.name,
        TaskImage=container.Image,
        NodeID=task.node_id,
    )


def check_plugin_secret(spec: SecretSpec) -> None:
    """Reject an invalid plugin name, or a spec that also contains data. Errors: InvalidSpec.

    The plugin does not have to be running yet: it is looked up when a task needs the secret.
    """
    if spec.Driver is None or not spec.Driver.Name:
        raise InvalidSpec("secret driver must have a name")
    name = spec.Driver.Name
    if not is_plugin_name(name):  # the name becomes part of a path
        raise InvalidSpec(
            f"secret driver {name[:100]!r}: write generate, vault, or the name of a "
            "plugin's socket or spec file, in up to 64 letters, digits and _ . -, or a name from "
            "`docker plugin ls`"
        )
    if spec.Data:
        raise InvalidSpec(f"a secret of the driver {name} takes no data: the plugin supplies it")


def _convert_endpoint(spec: EndpointSpec) -> DriverEndpointSpec:
    ports = [
        DriverPort(
            Name=port.Name,
            Protocol=_ENUM_VALUES.get(port.Protocol, 0),
            TargetPort=port.TargetPort,
            PublishedPort=port.PublishedPort,
            PublishMode=_ENUM_VALUES.get(port.PublishMode, 0),
        )
        for port in spec.Ports
    ]
    return DriverEndpointSpec(Mode=_ENUM_VALUES.get(spec.Mode, 0), Ports=ports)


def with_driver_error(task: Task, secret: Secret, reason: str) -> Task:
    """Return the task with a driver error in its status; an empty `reason` clears the error.

    The task is returned unchanged if it shows another secret's error, or if the old and new errors
    differ only in timestamps and ids. This keeps retries from filling the Raft log.
    """
    driver = "" if secret.spec.Driver is None else secret.spec.Driver.Name
    prefix = f"secret {get_original_name(secret)}: driver {driver}: "
    old, new = task.status.Err, reason and prefix + reason
    is_waiting = task.status.State is TaskState.ASSIGNED or is_reloading(task)
    if not is_waiting or (old and not old.startswith(prefix)):
        return task
    if is_same_error(old, new):
        return task
    return replace(task, status=replace(task.status, Err=new))


def is_same_error(first: str, second: str) -> bool:
    """Return whether two messages are equal, ignoring words with digits (times and ids)."""
    return _WORD_WITH_DIGIT.sub("0", first) == _WORD_WITH_DIGIT.sub("0", second)
