"""Assignments from managers to a node: its tasks, with their secrets and configs.

Only managers and agents use these types; their field names follow the style of the Engine API.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.types.cluster_networks import PortConfig
from skep.api.types.objects import Driver
from skep.api.types.resources import GenericResource
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus, VolumeAttachment


class Confinement(StrEnum):
    """The access boundary of a service that a restricted user deployed outside any policy scope.

    STACK applies if a task's restricted API socket was used and the cluster has no access policy.
    """

    NONE = ""
    CLUSTER = "cluster"
    STACK = "stack"


class AssignedNetwork(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A network of a task, and the task's addresses on it in CIDR form."""

    NetworkID: str
    Addresses: list[str] = field(default_factory=list)
    Aliases: list[str] = field(default_factory=list)
    DriverOpts: dict[str, str] = field(default_factory=dict)


class AssignedTask(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A task assigned to a node. Slot is 0 for tasks of global services.

    Status:        the last status reported to the managers. A node uses it if it has lost its
                   local state.
    Ports:         the service's published ports.
    RegistryAuth:  the image's credentials in X-Registry-Auth format; nodes do not persist them.
    ReloadNumber:  changes to make a running task reload the secret and config versions in Spec.
    Owner:         the stack that owns the service.
    """

    ID: str
    ServiceID: str = ""
    ServiceName: str = ""
    ServiceLabels: dict[str, str] = field(default_factory=dict)
    Slot: int = 0
    NodeID: str = ""
    Spec: TaskSpec = field(default_factory=TaskSpec)
    DesiredState: TaskState = field(default_factory=lambda: TaskState.RUNNING)
    Status: TaskStatus = field(default_factory=TaskStatus)
    Networks: list[AssignedNetwork] = field(default_factory=list)
    Ports: list[PortConfig] = field(default_factory=list)
    LogDriver: Driver | None = None
    GenericResources: list[GenericResource] = field(default_factory=list)
    Volumes: list[VolumeAttachment] = field(default_factory=list)
    JobIteration: int | None = None
    RegistryAuth: str = ""
    ReloadNumber: int = 0
    Owner: str = ""
    Confinement: Confinement = Confinement.NONE


class AssignedSecret(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A secret with its data. If Templating is set, the data is a template to expand.

    A secret leased from Vault has no data; the node fetches it using the `skep.vault.*` labels.
    """

    ID: str
    Name: str = ""
    Data: bytes = b""
    Templating: Driver | None = None
    LeaseLabels: dict[str, str] = field(default_factory=dict)

    def __repr__(self) -> str:
        return f"AssignedSecret(ID={self.ID!r}, Name={self.Name!r})"


class AssignedConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A config with its data. If Templating is set, the data is a template to expand."""

    ID: str
    Name: str = ""
    Data: bytes = b""
    Templating: Driver | None = None
