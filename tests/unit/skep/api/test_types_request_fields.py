"""Each field of each request type is applied, refused or named in a warning.

`READERS` names the module that applies or refuses a field, and the test checks that it reads the
field. `WARNED` has a request for each field that causes a warning. `WITHOUT_EFFECT` gives the
reason for each of the rest. A new field fails until it is in one of them. The settings of
containers are tried one by one in tests/unit/engine/containers/test_create_fields.py.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.inspect import StructType, Type, type_info

from manager.networks.operations import parse_network_request
from manager.services.core.ignored import list_ignored_swarm_fields
from manager.services.core.services import check_service_spec
from manager.state.core.migrate import SCHEMA
from protos.buildkit import control_pb2, gateway_pb2
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.plugins.authorization.core.messages import BODY_TYPES
from skep.api.types.cluster_volumes import ClusterVolumeCreateRequest, ClusterVolumeUpdateRequest
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec, SwarmUnlockRequest
from tests.unit.engine.containers import create_fields

ROOT = Path(__file__).parents[4]
REQUEST_TYPES = (
    # Stacks and rotations are Skep's own requests, and consist of the same specs.
    *(kind for kind in BODY_TYPES.values() if not kind.__module__.endswith(("stacks", "contents"))),
    ClusterVolumeCreateRequest,
    ClusterVolumeUpdateRequest,
    SwarmUnlockRequest,
)
BUILD_MESSAGES = (
    control_pb2.SolveRequest, control_pb2.CacheOptions, control_pb2.CacheOptionsEntry,
    control_pb2.Exporter, control_pb2.PruneRequest, control_pb2.DiskUsageRequest,
    control_pb2.BuildHistoryRequest, control_pb2.UpdateBuildHistoryRequest,
    gateway_pb2.SolveRequest,
)  # fmt: skip

_TRIED = {
    *create_fields.CONFIG, *create_fields.HOST_CONFIG, *create_fields.ENDPOINT,
    *create_fields.ADDRESSES, *create_fields.FOR_CLIENTS, *create_fields.RESULTS,
}  # fmt: skip
_TRIED_TYPES = (
    "containers.ContainerConfig", "containers.HostConfig", "containers.Resources",
    "networks.EndpointSettings", "networks.EndpointIPAMConfig",
)  # fmt: skip

# Each line: a type, its fields, and after the colon the module that reads them.
READERS = """
containers.ContainerCreateRequest HostConfig NetworkingConfig: engine/containers/new_record
containers.ContainerConfig Healthcheck Shell: engine/containers/core/health
containers.ContainerConfig StopSignal StopTimeout: engine/containers/stop
containers.ContainerConfig StdinOnce: engine/containers/launch
containers.ContainerConfig ExposedPorts: engine/containers/sandbox
containers.ContainerConfig Labels: engine/containers/list
containers.HostConfig RestartPolicy AutoRemove: engine/containers/supervise
containers.HostConfig UsernsMode: engine/containers/user_namespace
containers.HealthConfig Test Interval Timeout StartPeriod: engine/containers/core/health
containers.HealthConfig StartInterval Retries: engine/containers/core/health
containers.RestartPolicy Name MaximumRetryCount: engine/containers/core/restart
containers.LogConfig Type Config: engine/logs/core/log_options
containers.WeightDevice Path Weight: engine/runtime/core/oci_limits
containers.ThrottleDevice Path Rate: engine/runtime/core/oci_limits
containers.DeviceMapping PathOnHost PathInContainer: engine/runtime/core/oci_devices
containers.DeviceMapping CgroupPermissions: engine/runtime/core/oci_devices
containers.DeviceRequest Driver Count DeviceIDs Capabilities: engine/runtime/core/cdi
containers.DeviceRequest Options: engine/containers/core/ignored_options
containers.Ulimit Name Hard Soft: engine/runtime/core/oci_spec
containers.Mount Type Source Target ReadOnly BindOptions: engine/runtime/core/mount_parser
containers.Mount VolumeOptions TmpfsOptions ImageOptions: engine/runtime/core/mount_parser
containers.BindOptions Propagation NonRecursive CreateMountpoint: engine/runtime/core/mount_parser
containers.BindOptions ReadOnlyNonRecursive ReadOnlyForceRecursive: engine/runtime/core/mount_parser
containers.VolumeOptions NoCopy Labels Subpath DriverConfig: engine/runtime/core/mount_parser
containers.VolumeDriverConfig Name Options: engine/runtime/core/mount_parser
containers.TmpfsOptions SizeBytes Mode Options: engine/runtime/core/mount_parser
containers.ImageOptions Subpath: engine/runtime/core/mount_parser
containers.ContainerUpdateRequest RestartPolicy: engine/containers/core/update
exec.ExecCreateRequest User Privileged Tty Env WorkingDir: engine/containers/exec_create
exec.ExecCreateRequest ConsoleSize AttachStdin AttachStdout: engine/containers/exec_start
exec.ExecCreateRequest AttachStderr DetachKeys: engine/containers/exec_start
exec.ExecCreateRequest Cmd: engine/containers/exec_instance
exec.ExecStartRequest Detach Tty ConsoleSize: engine/containers/exec_start
networks.PortBinding HostIp HostPort: engine/networks/core/bindings
networks.NetworkingConfig EndpointsConfig: engine/containers/endpoints
networks.EndpointSettings IPAMConfig: engine/networks/addresses
networks.NetworkConnectRequest Container EndpointConfig: engine/containers/connect
networks.NetworkDisconnectRequest Container Force: engine/containers/connect
networks.NetworkCreateRequest Name Driver Scope Internal Attachable Ingress: engine/networks/create
networks.NetworkCreateRequest ConfigOnly ConfigFrom IPAM Options Labels: engine/networks/create
networks.NetworkCreateRequest EnableIPv4 EnableIPv6: engine/networks/subnets
networks.NetworkConfigReference Network: engine/networks/config_only
networks.IPAM Driver Options Config: manager/networks/operations
networks.IPAMConfig Subnet IPRange Gateway AuxiliaryAddresses: engine/networks/subnets
volumes.VolumeCreateRequest Name Driver DriverOpts Labels ClusterVolumeSpec: engine/routes/volumes
cluster_volumes.ClusterVolumeCreateRequest Name Driver DriverOpts Labels: manager/volumes/routes
cluster_volumes.ClusterVolumeCreateRequest ClusterVolumeSpec: manager/volumes/routes
cluster_volumes.ClusterVolumeUpdateRequest Spec: manager/volumes/routes
cluster_volumes.ClusterVolumeSpec Group AccessMode Secrets Availability: manager/volumes/core/spec
cluster_volumes.ClusterVolumeSpec AccessibilityRequirements CapacityRange: manager/volumes/plugin
cluster_volumes.VolumeAccessMode Scope Sharing MountVolume BlockVolume: manager/volumes/core/spec
cluster_volumes.TypeMount FsType MountFlags: protos/csi/capability
cluster_volumes.TopologyRequirement Requisite Preferred: manager/volumes/plugin
cluster_volumes.CapacityRange RequiredBytes LimitBytes: manager/volumes/plugin
cluster_volumes.VolumeSecret Key Secret: manager/volumes/core/publications
nodes.Topology Segments: manager/volumes/plugin
nodes.Platform Architecture OS: manager/scheduler/core/filters
nodes.NodeSpec Role Availability Labels: manager/nodes/operations
nodes.NodeSpec Name: manager/state/core/tables
objects.Annotations Name Labels: manager/services/core/services
objects.Driver Name Options: agent/executor/core/task_to_container
secrets.SecretSpec Data Templating: manager/secrets/core/validate
secrets.SecretSpec Driver: manager/secrets/drivers/
configs.ConfigSpec Data Templating: manager/secrets/core/validate
secrets.SecretReference File SecretID SecretName: agent/executor/core/task_files
configs.ConfigReference File ConfigID ConfigName: agent/executor/core/task_files
secrets.FileTarget Name UID GID Mode: agent/executor/core/task_files
sealed_secrets.SealRequest Name Key Values: manager/secrets/sealed/
sealed_secrets.ResealRequest Secret HandOver: manager/secrets/sealed/
sealed_secrets.SealedSecret Name Key File Lines: manager/secrets/sealed/
sealed_secrets.SealedLine Variable Value Number: manager/secrets/sealed/
promotion.PromotionRequest From ClusterID Images DryRun: manager/promotion/
promotion.PromotedImage Service Image NodeID: manager/promotion/
services.ServiceSpec TaskTemplate Mode: manager/orchestrator/core/
services.ServiceSpec Networks EndpointSpec: manager/allocator/core/
services.ServiceSpec UpdateConfig RollbackConfig: manager/orchestrator/core/defaults
services.ServiceMode Replicated Global ReplicatedJob GlobalJob: manager/orchestrator/core/
services.ReplicatedService Replicas: manager/orchestrator/core/
services.ReplicatedJob MaxConcurrent TotalCompletions: manager/orchestrator/core/jobs
services.UpdateConfig Parallelism Delay FailureAction Monitor: manager/orchestrator/core/defaults
services.UpdateConfig MaxFailureRatio Order: manager/orchestrator/core/defaults
cluster_networks.NetworkAttachmentConfig Target Aliases DriverOpts: manager/allocator/core/
cluster_networks.EndpointSpec Mode Ports: manager/allocator/core/
cluster_networks.PortConfig Protocol TargetPort PublishedPort PublishMode: manager/allocator/core/
tasks.TaskSpec ContainerSpec Resources Runtime: agent/executor/core/task_to_container
tasks.TaskSpec PluginSpec NetworkAttachmentSpec: manager/services/core/tasks
tasks.TaskSpec RestartPolicy LogDriver: manager/orchestrator/core/
tasks.TaskSpec Placement: manager/scheduler/core/requirements
tasks.TaskSpec Networks: manager/allocator/core/
tasks.RestartPolicy Condition Delay MaxAttempts Window: manager/orchestrator/core/defaults
tasks.Placement Constraints Preferences MaxReplicas Platforms: manager/scheduler/core/requirements
tasks.PlacementPreference Spread: manager/scheduler/core/requirements
tasks.SpreadOver SpreadDescriptor: manager/scheduler/core/requirements
tasks.PluginSpec name remote privileges disabled env: agent/tasks/plugin_controller
tasks.PluginPrivilegeSpec name value: agent/tasks/plugin_controller
tasks.NetworkAttachmentSpec ContainerID Addresses: manager/dispatcher/attachments
resources.ResourceRequirements Limits: agent/executor/core/task_to_container
resources.ResourceRequirements SwapBytes MemorySwappiness: agent/executor/core/task_to_container
resources.ResourceRequirements Reservations: manager/scheduler/core/resources
resources.Limit NanoCPUs MemoryBytes Pids: agent/executor/core/task_to_container
resources.ResourceObject NanoCPUs MemoryBytes GenericResources: manager/scheduler/core/resources
resources.GenericResource NamedResourceSpec DiscreteResourceSpec: manager/scheduler/core/resources
resources.NamedGenericResource Kind Value: manager/scheduler/core/resources
resources.DiscreteGenericResource Kind Value: manager/scheduler/core/resources
container_spec.ContainerSpec Image Labels Command: agent/executor/core/task_to_container
container_spec.ContainerSpec Args Hostname Env: agent/executor/core/task_to_container
container_spec.ContainerSpec Dir User Groups: agent/executor/core/task_to_container
container_spec.ContainerSpec Privileges Init TTY: agent/executor/core/task_to_container
container_spec.ContainerSpec StopSignal: agent/executor/core/task_to_container
container_spec.ContainerSpec StopGracePeriod OpenStdin: agent/executor/core/task_to_container
container_spec.ContainerSpec ReadOnly Mounts: agent/executor/core/task_to_container
container_spec.ContainerSpec Healthcheck Hosts: agent/executor/core/task_to_container
container_spec.ContainerSpec DNSConfig Isolation: agent/executor/core/task_to_container
container_spec.ContainerSpec Sysctls Ulimits: agent/executor/core/task_to_container
container_spec.ContainerSpec CapabilityAdd: agent/executor/core/task_to_container
container_spec.ContainerSpec CapabilityDrop OomScoreAdj: agent/executor/core/task_to_container
container_spec.ContainerSpec Secrets Configs: agent/executor/core/task_files
container_spec.DNSConfig Nameservers Search Options: agent/executor/core/task_to_container
container_spec.Privileges SELinuxContext Seccomp: agent/executor/core/privileges
container_spec.Privileges AppArmor NoNewPrivileges: agent/executor/core/privileges
container_spec.Privileges CredentialSpec: manager/services/core/containers
container_spec.SELinuxContext Disable User Role Type Level: agent/executor/core/privileges
container_spec.SeccompOptions Mode Profile: agent/executor/core/privileges
container_spec.AppArmorOptions Mode: agent/executor/core/privileges
swarm.SwarmInitRequest ListenAddr AdvertiseAddr DataPathAddr ForceNewCluster: agent/swarm/
swarm.SwarmInitRequest DataPathPort Spec AutoLockManagers: manager/swarm/init
swarm.SwarmInitRequest Availability: manager/startup/bootstrap
swarm.SwarmInitRequest DefaultAddrPool SubnetSize: manager/swarm/init
swarm.SwarmJoinRequest ListenAddr AdvertiseAddr DataPathAddr RemoteAddrs: agent/swarm/
swarm.SwarmJoinRequest JoinToken Availability: agent/swarm/
swarm.SwarmUnlockRequest UnlockKey: agent/swarm/unlock
swarm.SwarmSpec Orchestration TaskDefaults: manager/orchestrator/service_views
swarm.SwarmSpec Raft: manager/state/raft_config
swarm.SwarmSpec Dispatcher: manager/dispatcher/agent_sessions
swarm.SwarmSpec CAConfig: manager/ca/
swarm.SwarmSpec EncryptionConfig: manager/swarm/update
swarm.OrchestrationConfig TaskHistoryRetentionLimit: manager/orchestrator/service_views
swarm.RaftConfig SnapshotInterval LogEntriesForSlowFollowers: manager/state/raft_config
swarm.RaftConfig ElectionTick HeartbeatTick: manager/state/raft_config
swarm.DispatcherConfig HeartbeatPeriod: manager/dispatcher/agent_sessions
swarm.CAConfig NodeCertExpiry ExternalCAs ForceRotate: manager/ca/
swarm.CAConfig SigningCACert SigningCAKey: manager/ca/
swarm.ExternalCA Protocol URL: manager/swarm/core/validate
swarm.ExternalCA CACert: manager/ca/core/signer
swarm.TaskDefaults LogDriver: manager/orchestrator/service_views
swarm.EncryptionConfig AutoLockManagers: manager/swarm/update
control.SolveRequest Definition Frontend FrontendAttrs: engine/builder/buildkit/control_service
control.SolveRequest FrontendInputs Internal SourcePolicy: engine/builder/buildkit/control_service
control.SolveRequest Session Cache Entitlements Exporters: engine/builder/buildkit/solver
control.SolveRequest ExporterDeprecated ExporterAttrsDeprecated: engine/builder/buildkit/solver
control.SolveRequest Ref: engine/builder/buildkit/builds
control.CacheOptions Exports Imports ExportRefDeprecated: engine/builder/buildkit/solver
control.CacheOptions ImportRefsDeprecated ExportAttrsDeprecated: engine/builder/buildkit/solver
control.CacheOptionsEntry Type Attrs: engine/builder/buildkit/solver
control.Exporter Type Attrs: engine/builder/buildkit/solver
control.PruneRequest filter all keepDuration reservedSpace: engine/builder/buildkit/control_service
control.PruneRequest maxUsedSpace minFreeSpace: engine/builder/buildkit/control_service
control.DiskUsageRequest filter: engine/builder/buildkit/control_service
control.BuildHistoryRequest ActiveOnly Ref EarlyExit: engine/builder/buildkit/history_records
control.BuildHistoryRequest Limit: engine/builder/buildkit/history_records
control.UpdateBuildHistoryRequest Ref Pinned Delete: engine/builder/buildkit/control_service
control.UpdateBuildHistoryRequest Finalize: engine/builder/buildkit/control_service
gateway.SolveRequest Definition Frontend FrontendOpt: engine/builder/buildkit/bridge_service
gateway.SolveRequest FrontendInputs CacheImports: engine/builder/buildkit/bridge_service
gateway.SolveRequest SourcePolicies: engine/builder/buildkit/bridge_service
"""

WITHOUT_EFFECT = {
    "containers.Mount.Consistency": "a hint for macOS; on Linux, mounts are always consistent",
    "containers.Mount.ClusterOptions": "it has no fields",
    "exec.ExecCreateRequest.Detach": "clients repeat it in the request that starts the exec",
    "networks.NetworkCreateRequest.CheckDuplicate": "names are always checked",
    "cluster_networks.PortConfig.Name": "a description, which inspect shows",
    "tasks.PluginPrivilegeSpec.description": "a description, which inspect shows",
    "tasks.TaskSpec.ForceUpdate": "it makes the spec differ from that of the running tasks",
    "container_spec.CredentialSpec.Config": "a credential spec is refused as a whole",
    "container_spec.CredentialSpec.File": "a credential spec is refused as a whole",
    "container_spec.CredentialSpec.Registry": "a credential spec is refused as a whole",
    "control.DiskUsageRequest.ageLimit": "it permits older sizes, and sizes are always current",
    "control.BuildHistoryRequest.Filter": "buildx filters again, as older BuildKits ignore it",
    "gateway.SolveRequest.Evaluate": "a result is always evaluated",
    "gateway.SolveRequest.allowResultReturn": "each client since 2018 sets it",
    "gateway.SolveRequest.allowResultArrayRef": "each client since 2020 sets it",
}


def warn_of_swarm(spec: dict[str, Any]) -> list[str]:
    return list_ignored_swarm_fields(msgspec.convert(spec, SwarmSpec), SCHEMA)


def warn_of_network(ipam: dict[str, Any]) -> list[str]:
    request = msgspec.convert({"Name": "n", "IPAM": ipam}, NetworkCreateRequest)
    return [parse_network_request(request, NEWEST_LEVEL)[1]]


def warn_of_service(fields: dict[str, Any]) -> list[str]:
    task = {"ContainerSpec": {"Image": "busybox"}, **fields.get("TaskTemplate", {})}
    spec = {"Name": "web", **fields, "TaskTemplate": task}
    return check_service_spec(msgspec.convert(spec, ServiceSpec))


_RUNTIME = {"ConfigID": "c1", "ConfigName": "spec", "Runtime": {}}
_SPREAD = {"Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]}
WARNED: dict[str, tuple[Callable[[dict[str, Any]], list[str]], dict[str, Any]]] = {
    "swarm.RaftConfig.KeepOldSnapshots": (warn_of_swarm, {"Raft": {"KeepOldSnapshots": 2}}),
    "swarm.ExternalCA.Options": (
        warn_of_swarm, {"CAConfig": {"ExternalCAs": [{"Options": {"a": "1"}}]}}
    ),
    "configs.ConfigReference.Runtime": (
        warn_of_service, {"TaskTemplate": {"ContainerSpec": {"Image": "a", "Configs": [_RUNTIME]}}}
    ),
    # These are applied in other requests.
    "networks.IPAM.Options": (warn_of_network, {"Options": {"a": "1"}}),
    "networks.IPAMConfig.Gateway": (warn_of_network, {"Config": [{"Gateway": "10.1.0.1"}]}),
    "networks.IPAMConfig.IPRange": (warn_of_network, {"Config": [{"IPRange": "10.1.0.0/25"}]}),
    "networks.IPAMConfig.AuxiliaryAddresses": (
        warn_of_network,
        {"Config": [{"Subnet": "10.1.0.0/24", "AuxiliaryAddresses": {"a": "10.1.0.9"}}]},
    ),
    "tasks.Placement.Preferences": (
        warn_of_service, {"Mode": {"Global": {}}, "TaskTemplate": {"Placement": _SPREAD}}
    ),
    "services.ServiceSpec.Networks": (
        warn_of_service,
        {"Networks": [{"Target": "a"}], "TaskTemplate": {"Networks": [{"Target": "b"}]}},
    ),
}  # fmt: skip


def iter_fields(kind: Type) -> Iterator[str]:
    """Yield "module.Type.Field" for the fields of a type and of all types in it."""
    if isinstance(kind, StructType):
        for field in kind.fields:
            owner = next(
                base for base in kind.cls.__mro__ if field.name in vars(base)["__annotations__"]
            )
            yield f"{owner.__module__.rpartition('.')[2]}.{owner.__name__}.{field.name}"
            yield from iter_fields(field.type)
    parts = [getattr(kind, name, None) for name in ("type", "item_type", "value_type")]
    for part in filter(None, [*parts, *getattr(kind, "types", ())]):
        yield from iter_fields(part)


def iter_readers() -> Iterator[tuple[str, str]]:
    """Yield each field of `READERS` with its module."""
    for line in READERS.strip().splitlines():
        names, _, module = line.partition(": ")
        kind, *fields = names.split()
        yield from ((f"{kind}.{field}", module) for field in fields)


@cache
def list_read_names(module: str) -> set[str]:
    """Return the attributes that a module reads, or a package if its name ends with a slash."""
    paths = (ROOT / module).rglob("*.py") if module.endswith("/") else [ROOT / f"{module}.py"]
    nodes = [node for path in paths for node in ast.walk(ast.parse(path.read_text()))]
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    return {node.attr for node in nodes if isinstance(node, ast.Attribute)} | {
        ast.literal_eval(call.args[0])
        for call in calls
        if getattr(call.func, "attr", "") == "HasField"
    }


def test_each_field_is_accounted_for() -> None:
    fields = {field for kind in REQUEST_TYPES for field in iter_fields(type_info(kind))}
    for message in BUILD_MESSAGES:
        descriptor = message.DESCRIPTOR
        prefix = f"{Path(descriptor.file.name).stem}.{descriptor.name}"
        fields |= {f"{prefix}.{field.name}" for field in descriptor.fields}
    tried = {f"{kind}.{name}" for kind in _TRIED_TYPES for name in _TRIED}

    assert fields - tried == {*dict(iter_readers()), *WARNED, *WITHOUT_EFFECT}


def test_each_field_is_read_by_its_module() -> None:
    unread = {
        field: module
        for field, module in iter_readers()
        if field.rpartition(".")[2] not in list_read_names(module)
    }

    assert unread == {}


@pytest.mark.parametrize("field", WARNED)
def test_field_without_effect_is_named_in_a_warning(field: str) -> None:
    list_warnings, request = WARNED[field]

    assert f"{field.rpartition('.')[2]} is ignored" in "\n".join(list_warnings(request))


@pytest.mark.parametrize(
    ("election_tick", "schema", "reasons"),
    [
        (50, 4, []),
        (50, 3, ["it applies once all managers run Skep 0.4.0"]),
        (3, 4, ["it must be from 10 to 1000, so 10 applies"]),
    ],
)
def test_election_tick_that_does_not_apply_is_named_in_a_warning(
    election_tick: int, schema: int, reasons: list[str]
) -> None:
    spec = msgspec.convert({"Raft": {"ElectionTick": election_tick}}, SwarmSpec)

    warnings = list_ignored_swarm_fields(spec, schema)

    assert warnings == [f"Raft.ElectionTick is ignored: {reason}" for reason in reasons]


def test_defaults_cause_no_warning() -> None:
    raft = {"ElectionTick": 10, "HeartbeatTick": 1, "KeepOldSnapshots": 0}

    assert warn_of_swarm({"Raft": raft}) == warn_of_service({}) == []
    assert warn_of_network({"Driver": "default", "Options": {}}) == [""]


def test_each_parameter_of_the_classic_build_is_read() -> None:
    parameters = {
        "dockerfile", "t", "extrahosts", "remote", "q", "nocache", "cachefrom", "pull", "rm",
        "memory", "memswap", "cpushares", "cpusetcpus", "cpuperiod", "cpuquota", "buildargs",
        "shmsize", "squash", "labels", "networkmode", "platform", "target", "outputs", "version",
    }  # fmt: skip
    # `forcerm` is not among them: a step's container is always removed.
    sources = [(ROOT / f"engine/routes/{name}.py").read_text() for name in ("build", "build_query")]

    assert {name for name in parameters if f'"{name}"' not in "".join(sources)} == set()
