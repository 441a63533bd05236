"""Convert a task to a container: its name, and the request that creates it.

Names, labels and fields match Docker's service containers, as `docker inspect` shows them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from msgspec import UNSET, Struct
from msgspec.structs import replace

from agent.executor.core.health_path import build_health_check
from agent.executor.core.host_access import build_socket_labels, with_host_access
from agent.executor.core.host_bindings import build_port_bindings
from agent.executor.core.privileges import build_security_options
from skep.api.container_templates import TemplateContext, expand_container
from skep.api.errors import InvalidArgument, NoSuchNetwork, Unsupported
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.networks import DNS_EARLY
from skep.api.recipes.declared import IMAGE_OPTIONS_LABEL, DeclaredDatabase, find_database
from skep.api.templates.limits import Budget
from skep.api.types.cluster.assignments import AssignedTask, Confinement
from skep.api.types.cluster.runs import ONE_OFF_LABEL, TRIAL_LABEL
from skep.api.types.cluster_networks import ClusterNetwork, PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import ContainerCreateRequest, HostConfig, LogConfig, Mount
from skep.api.types.data.claims import SUCCESSOR_LABEL
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings, NetworkingConfig
from skep.api.types.resources import GenericResource, ResourceRequirements
from skep.api.types.tasks import READY_PORT_LABEL
from skep.api.writers import select_writer_labels
from skep.process.times import SECOND_NS

LABEL_PREFIX = "com.docker.swarm."
# Marks swarm networks that represent a node's predefined network: host, none or bridge.
PREDEFINED_LABEL = "com.docker.swarm.predefined"
_HOSTNAME_PATTERN = re.compile(r"[\w.-]+", re.ASCII)
_TRIAL_NAME = "skep-trial"
_TRIAL_CPU_SHARES = 256  # a quarter of the default
_FIRST_TO_BE_KILLED = 1000
_RESOURCE_ENV_PREFIX = "DOCKER_RESOURCE_"


class TemplateNodeInfo(Struct, frozen=True):
    """The node's properties for template placeholders."""

    node_id: str
    hostname: str
    os: str
    architecture: str


class TaskContainer(Struct, frozen=True):
    """A container's name, its create request, and the stack that owns it.

    prefers_init: whether to add an init process if one is available; false if the spec sets `Init`.
    stack: the stack in the service's labels. A service outside any stack may still have an owner.
    """

    name: str
    request: ContainerCreateRequest
    owner: str = ""
    confinement: Confinement = Confinement.NONE
    ports: tuple[PortConfig, ...] = ()
    prefers_init: bool = False
    stack: str = ""
    database: DeclaredDatabase | None = None
    is_successor: bool = False
    loads_with_image_options: bool = False


def build_task_container(
    task: AssignedTask,
    node: TemplateNodeInfo,
    networks: Mapping[str, ClusterNetwork],
    allowed_privileges: Collection[str] = (),
) -> TaskContainer:
    """Build a task's container, without the mounts for its secrets, configs and API socket.

    Errors:  InvalidArgument and others for an invalid spec, TemplateError; Unsupported for features
             that this node lacks; PrivilegeNotAllowed; NoSuchNetwork.
    """
    spec = expand_container_spec(task, node)
    host_config = replace(
        with_host_access(_build_host_config(task, spec), task, allowed_privileges),
        NetworkMode=_choose_network_mode(task, networks),
        **_build_resource_limits(task),
    )
    request = ContainerCreateRequest(
        Labels=_build_labels(task, spec) | build_socket_labels(task),
        StopSignal=spec.StopSignal or UNSET,
        StopTimeout=_get_stop_timeout_s(spec),
        Tty=spec.TTY,
        OpenStdin=spec.OpenStdin,
        User=spec.User,
        Env=[*spec.Env, *_build_resource_env(task.GenericResources)] or None,
        Hostname=spec.Hostname,
        WorkingDir=spec.Dir,
        Image=spec.Image,
        ExposedPorts={port: {} for port in build_port_bindings(task)} or UNSET,
        Healthcheck=build_health_check(task, spec.Healthcheck) or UNSET,
        Entrypoint=spec.Command or None,
        Cmd=spec.Args or None,
        HostConfig=host_config,
        NetworkingConfig=_build_networking_config(task, networks),
    )
    stack = task.ServiceLabels.get(NAMESPACE_LABEL, "")
    owner = task.Owner or stack  # old managers omit Owner
    container = TaskContainer(
        task_name(task),
        request,
        owner,
        task.Confinement,
        tuple(task.Ports),
        stack=stack,
        database=find_database(replace(task.Spec, ContainerSpec=spec), task.ServiceLabels),
        is_successor=SUCCESSOR_LABEL in task.ServiceLabels,
        loads_with_image_options=IMAGE_OPTIONS_LABEL in task.ServiceLabels,
    )
    if TRIAL_LABEL in task.ServiceLabels:
        return _as_trial(container, host_config)
    console_size = task.ServiceLabels.get(ONE_OFF_LABEL)
    return container if console_size is None else _as_one_off(container, host_config, console_size)


def _as_trial(container: TaskContainer, host_config: HostConfig) -> TaskContainer:
    """Let the task of a trial restore give way to all others, and hide it from their scripts."""
    hostname = container.request.Hostname or _TRIAL_NAME
    host_config = replace(
        host_config,
        CpuShares=_TRIAL_CPU_SHARES,
        OomScoreAdj=_FIRST_TO_BE_KILLED,
        ExtraHosts=[f"{hostname}:127.0.0.1", *(host_config.ExtraHosts or ())],
    )
    labels = container.request.Labels or {}
    request = replace(
        container.request,
        Hostname=hostname,
        HostConfig=host_config,
        Labels={k: v for k, v in labels.items() if not k.startswith(f"{LABEL_PREFIX}service.")},
        StopTimeout=0,  # its data is discarded anyway
    )
    return replace(container, request=request)


def _as_one_off(container: TaskContainer, host_config: HostConfig, size: str) -> TaskContainer:
    """Configure a one-off (`run`) task, so that the client's EOF and Ctrl-C reach the process."""
    if match := re.fullmatch("([0-9]{1,5}),([0-9]{1,5})", size):
        host_config = replace(host_config, ConsoleSize=[int(match[1]), int(match[2])])
    request = replace(container.request, StdinOnce=True, HostConfig=host_config)
    # Prefer an init process: the kernel drops signals to PID 1 unless it has installed a handler.
    return replace(container, request=request, prefers_init=host_config.Init is UNSET)


def expand_container_spec(task: AssignedTask, node: TemplateNodeInfo) -> ContainerSpec:
    """Return the task's container spec with its placeholders filled in.

    Errors:  Unsupported for tasks without a container, TemplateError.
    """
    spec = task.Spec.ContainerSpec
    if spec is None or task.Spec.Runtime not in {"", "container"}:
        raise Unsupported(f'tasks of runtime "{task.Spec.Runtime}" are not supported by this node')
    return expand_container(spec, build_template_context(task, node), Budget(is_stored=True))


def build_template_context(task: AssignedTask, node: TemplateNodeInfo) -> TemplateContext:
    """Return the values of this task's placeholders."""
    return TemplateContext(
        service_id=task.ServiceID,
        service_name=task.ServiceName,
        service_labels=task.ServiceLabels,
        node_id=node.node_id,
        node_hostname=node.hostname,
        node_os=node.os,
        node_architecture=node.architecture,
        task_id=task.ID,
        task_name=task_name(task),
        task_slot=_format_slot(task),
    )


def list_http_ports(task: AssignedTask) -> set[int]:
    """Return the ports on which a task receives requests from the gateway or a proxy."""
    label = task.ServiceLabels.get(HTTP_TARGET_PORT.name) or task.ServiceLabels.get(
        READY_PORT_LABEL, ""
    )
    # The label may have quotes, and a port may end with `/tcp`.
    return set(map(int, re.findall("[0-9]{1,5}", label))) - {0}


def task_name(task: AssignedTask) -> str:
    """Return the name of a task and of its container: `<service>.<slot>.<id>`."""
    # `docker ps --filter name=SERVICE` must not find the container of a trial restore.
    service = _TRIAL_NAME if TRIAL_LABEL in task.ServiceLabels else task.ServiceName
    return f"{service}.{_format_slot(task)}.{task.ID}"


def _format_slot(task: AssignedTask) -> str:
    """Return the task's slot (replica number), or the node id for a task of a global service."""
    return str(task.Slot) if task.Slot else task.NodeID


def _build_labels(task: AssignedTask, spec: ContainerSpec) -> dict[str, str]:
    task_labels = {
        "task": "",
        "task.id": task.ID,
        "task.name": task_name(task),
        "node.id": task.NodeID,
        "service.id": task.ServiceID,
        "service.name": task.ServiceName,
    }
    labels = {**spec.Labels, **{LABEL_PREFIX + name: value for name, value in task_labels.items()}}
    return labels | select_writer_labels(task.ServiceLabels)


def _build_host_config(task: AssignedTask, spec: ContainerSpec) -> HostConfig:
    dns = spec.DNSConfig
    return HostConfig(
        GroupAdd=spec.Groups or None,
        PortBindings=build_port_bindings(task) or None,
        Mounts=[_check_mount(mount, task) for mount in spec.Mounts] or UNSET,
        ReadonlyRootfs=spec.ReadOnly,
        Isolation=spec.Isolation,
        Init=UNSET if spec.Init is None else spec.Init,
        Sysctls=spec.Sysctls or UNSET,
        CapAdd=spec.CapabilityAdd or None,
        CapDrop=spec.CapabilityDrop or None,
        OomScoreAdj=spec.OomScoreAdj,
        Dns=dns.Nameservers or None if dns else None,
        DnsSearch=dns.Search or None if dns else None,
        DnsOptions=dns.Options or None if dns else None,
        ExtraHosts=_to_extra_hosts([*spec.Hosts, *_list_alias_hosts(task, spec)]) or None,
        SecurityOpt=build_security_options(spec.Privileges) or None,
        LogConfig=(
            LogConfig(task.LogDriver.Name, task.LogDriver.Options or None)
            if task.LogDriver
            else LogConfig()
        ),
        Ulimits=spec.Ulimits or None,
    )


def _check_mount(mount: Mount, task: AssignedTask) -> Mount:
    if mount.Type == "cluster" and not task.Volumes:
        raise Unsupported("this node has no plugin for the cluster's volumes")
    return mount


def _list_alias_hosts(task: AssignedTask, spec: ContainerSpec) -> list[str]:
    """Return /etc/hosts lines that map the service's aliases to this task (`skep.dns.early`).

    A program can then bind to its service name, and its health check never reaches another task.
    """
    if not DNS_EARLY.read(task.ServiceLabels):
        return []
    addresses = {network.NetworkID: network.Addresses for network in task.Networks}
    taken = {name for line in spec.Hosts for name in line.split()[1:]}
    lines = []
    for network in task.Spec.Networks:
        for address in addresses.get(network.Target, [])[:1]:
            names = [
                name
                for name in network.Aliases
                if name not in taken and _HOSTNAME_PATTERN.fullmatch(name)
            ]
            taken.update(names)
            lines.append(" ".join([address.partition("/")[0], *names]))
    return lines


def _to_extra_hosts(lines: list[str]) -> list[str]:
    """Convert hosts(5) lines to `name:address` entries, one per hostname."""
    rows = (line.split() for line in lines)
    return [f"{name}:{address}" for address, *names in filter(None, rows) for name in names]


def _build_resource_limits(task: AssignedTask) -> dict[str, int | None]:
    """Return the task's resource limits as HostConfig fields. Reservations are not enforced."""
    resources = task.Spec.Resources
    if resources is None:
        return {}
    fields: dict[str, int | None] = {"MemorySwappiness": resources.MemorySwappiness}
    if (limits := resources.Limits) is not None:
        fields |= {
            "Memory": limits.MemoryBytes,
            "NanoCpus": limits.NanoCPUs,
            "PidsLimit": limits.Pids or None,
        }
    if resources.SwapBytes is not None:
        fields["MemorySwap"] = _compute_memory_swap(resources, resources.SwapBytes)
    return fields


def _compute_memory_swap(resources: ResourceRequirements, swap_bytes: int) -> int:
    """Return `MemorySwap`, the limit of memory plus swap; -1 means unlimited swap."""
    if swap_bytes < 0:
        return -1
    if resources.Limits is None or not resources.Limits.MemoryBytes:
        raise InvalidArgument("a swap limit needs a memory limit")
    return resources.Limits.MemoryBytes + swap_bytes


def _build_resource_env(resources: list[GenericResource]) -> list[str]:
    """Return the `DOCKER_RESOURCE_*` environment variables for the assigned generic resources."""
    by_kind: dict[str, list[str]] = {}
    for resource in resources:
        if resource.NamedResourceSpec is not None:
            named = resource.NamedResourceSpec
            by_kind.setdefault(named.Kind, []).append(named.Value)
        elif resource.DiscreteResourceSpec is not None:
            discrete = resource.DiscreteResourceSpec
            by_kind.setdefault(discrete.Kind, []).append(str(discrete.Value))
    return [
        f"{_RESOURCE_ENV_PREFIX}{kind.upper()}={','.join(values)}"
        for kind, values in by_kind.items()
    ]


def _get_stop_timeout_s(spec: ContainerSpec) -> int | None:
    """Return the grace period in seconds, rounded up; None for the engine's default."""
    if spec.StopGracePeriod is None:
        return None
    return -(-spec.StopGracePeriod // SECOND_NS)


def is_predefined(network: ClusterNetwork) -> bool:
    """Return whether a swarm network represents each node's own `host`, `none` or `bridge`."""
    return network.Spec.Labels.get(PREDEFINED_LABEL) == "true"


def _choose_network_mode(task: AssignedTask, networks: Mapping[str, ClusterNetwork]) -> str:
    """Return the network mode: the first network's id, or its name if it is predefined.

    The ingress network is chosen only if the task has no other network.
    Errors:  NoSuchNetwork if a network was removed; the task must not fall back to another one.
    """
    if missing_ids := [
        attachment.NetworkID for attachment in task.Networks if attachment.NetworkID not in networks
    ]:
        raise NoSuchNetwork(missing_ids[0])
    attached_networks = [networks[attachment.NetworkID] for attachment in task.Networks]
    for network in sorted(attached_networks, key=lambda network: network.Spec.Ingress):
        return network.Spec.Name if is_predefined(network) else network.ID
    return ""


def _build_networking_config(
    task: AssignedTask, networks: Mapping[str, ClusterNetwork]
) -> NetworkingConfig | None:
    """Return the endpoints on the cluster's networks, with the addresses from the managers."""
    if any(is_predefined(networks[attachment.NetworkID]) for attachment in task.Networks):
        return None
    endpoints: dict[str, EndpointSettings | None] = {}
    for attachment in task.Networks:
        network = networks[attachment.NetworkID]
        # Aliases are omitted: they resolve to the service's VIP, and are set by overlay updates.
        endpoints[network.ID] = EndpointSettings(
            IPAMConfig=_build_ipam_config(attachment.Addresses),
            DriverOpts=attachment.DriverOpts or None,
        )
    return NetworkingConfig(EndpointsConfig=endpoints) if endpoints else None


def _build_ipam_config(addresses: list[str]) -> EndpointIPAMConfig | None:
    """Return the addresses that the managers allocated, without their prefix lengths."""
    ips = [address.partition("/")[0] for address in addresses]
    ipv4 = next((ip for ip in ips if ":" not in ip), UNSET)
    ipv6 = next((ip for ip in ips if ":" in ip), UNSET)
    return EndpointIPAMConfig(IPv4Address=ipv4, IPv6Address=ipv6) if ips else None
