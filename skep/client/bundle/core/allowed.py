"""The allow-lists of a bundle. A text that none of them has is hidden.

They are narrower than a viewer's rights: a viewer reads commands, and the labels that do not look
like credentials, but a bundle leaves the company.
"""

# ruff: noqa: SIM905 - a list would take a line for each name

from __future__ import annotations

import re
from typing import Final

from skep.api.labels.registry import find_label
from skep.api.labels.value_types import OFF_WORDS, ON_WORDS

PLAIN_FIELDS: Final = frozenset(
    """
    ID Id Name Names Hostname Node NodeID Service ServiceID Stack TaskID ContainerID ClusterID
    LeaderID NetworkID EndpointID ConfigID ConfigName SecretID SecretName Image ImageID Object
    Kind Type Reason State Status Role Availability Reachability LocalNodeState Scope Mode Driver
    Condition FailureAction Order Runtime Protocol PublishMode Propagation StopSignal User UID GID
    CapabilityAdd CapabilityDrop Source Target Destination ForcedTasks WaitingServices
    CreatedAt UpdatedAt Created Timestamp StartedAt CompletedAt EndedAt Deadline Since
    LastExecution NextExecution SystemTime
    Addr Address Addresses NodeAddr IP IPAddress IPv4Address IPv6Address GlobalIPv6Address VIP
    Gateway IPv6Gateway Subnet IPRange Range Base DefaultAddrPool MacAddress Aliases Nameservers
    NetworkMode Networks Containers Subnets
    Version ApiVersion MinAPIVersion GitCommit GoVersion EngineVersion ServerVersion Os OS Arch
    Architecture KernelVersion OperatingSystem OSVersion OSType DockerRootDir DriverStatus
    LoggingDriver CgroupDriver CgroupVersion DefaultRuntime InitBinary SecurityOptions Details
    Volume Network Authorization Log
    """.split()
)
"""The fields that keep their text, if their visibility class is also public."""

MESSAGE_FIELDS: Final = frozenset(
    """
    Finding.Command Finding.After StatusAdvice.Command ContainerSummary.Status
    NodeDiagnostics.SettingWarnings NodeDiagnostics.Differences NodeDiagnostics.Missing
    LoggedException.Message
    """.split()
)
"""The fields that are filtered like those of the class `MESSAGE`."""

URL_FIELDS: Final = frozenset({"HttpProxy", "HttpsProxy", "Mirrors", "URL", "runtimeArgs"})
"""The fields of the class `MESSAGE` that have only a user's text."""

SYSTEM_FIELDS: Final = frozenset(
    """
    NodeDiagnostics.Kernel NodeDiagnostics.Network NodeDiagnostics.Settings DiskReport.Path
    LogRecord.Time LogRecord.Level LoggedException.Type LoggedException.Frames
    """.split()
)
"""The fields that the kernel or Python has written, or that the node has filtered."""

PLAIN_LOG_FIELDS: Final = frozenset(
    """
    container container_id task task_id service_id node_id network network_id volume image stack
    hostname plugin secret_id object_id operation operation_id exec_id sandbox digest cgroup link
    subnet address advertise listen leader manager peer through role state phase fault kind loop
    logger version id session_id step change route via interface data_path space ending
    part mode key_id reading_id
    """.split()
)
"""The keys of log events that keep their values. The others' values are filtered as messages."""

_PLAIN_ATTRIBUTES: Final = frozenset(
    """
    name image container desired exitCode availability drain role state overloaded replicas
    updatestate
    """.split()
)
_PLAIN_LABELS: Final = frozenset(
    """
    com.docker.stack.namespace com.docker.swarm.node.id com.docker.swarm.service.id
    com.docker.swarm.service.name com.docker.swarm.task.id com.docker.swarm.task.name
    com.docker.compose.project com.docker.compose.service com.docker.network.driver.mtu
    com.docker.network.driver.overlay.vxlanid_list com.docker.network.bridge.name
    """.split()
)
_PLAIN_LABEL_KINDS: Final = frozenset(
    "choice cron date duration integer list number percentage quantity rate size".split()
)
_VARIABLE_NAME: Final = re.compile(r"[A-Z_][A-Z0-9_]{0,63}|[a-z_][a-z0-9_.]{0,31}")


def is_plain_attribute(key: str) -> bool:
    """Return whether an attribute of a cluster's event keeps its value."""
    return key.removesuffix(".old").removesuffix(".new") in _PLAIN_ATTRIBUTES


def is_plain_label(key: str, value: str) -> bool:
    """Return whether a label is one of Docker's or Skep's, and its type leaves no free text."""
    if (row := find_label(key)) is None or not row.has_public_values:
        return key in _PLAIN_LABELS
    if row.type.kind == "switch":
        return value.lower() in (*ON_WORDS, *OFF_WORDS, *row.type.words)
    return row.type.kind in _PLAIN_LABEL_KINDS and row.find({row.name: value}) is not None


def find_variable_name(entry: str) -> str:
    """Return the name in `NAME=VALUE`; "" if the entry may be a stray line of a key."""
    name, separator, value = entry.partition("=")
    is_padding = not value.strip("=") and not name.isupper()
    return name if separator and not is_padding and _VARIABLE_NAME.fullmatch(name) else ""
