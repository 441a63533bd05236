from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MachineState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MACHINE_STATE_STARTING: _ClassVar[MachineState]
    MACHINE_STATE_LEADING: _ClassVar[MachineState]
    MACHINE_STATE_REFUSED: _ClassVar[MachineState]
    MACHINE_STATE_LEAVING: _ClassVar[MachineState]

class NodeRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_ROLE_UNSPECIFIED: _ClassVar[NodeRole]
    NODE_ROLE_WORKER: _ClassVar[NodeRole]
    NODE_ROLE_MANAGER: _ClassVar[NodeRole]

class NodeAvailability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_AVAILABILITY_UNSPECIFIED: _ClassVar[NodeAvailability]
    NODE_AVAILABILITY_ACTIVE: _ClassVar[NodeAvailability]
    NODE_AVAILABILITY_PAUSE: _ClassVar[NodeAvailability]
    NODE_AVAILABILITY_DRAIN: _ClassVar[NodeAvailability]

class AssignmentKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ASSIGNMENT_KIND_UNSPECIFIED: _ClassVar[AssignmentKind]
    ASSIGNMENT_KIND_TASK: _ClassVar[AssignmentKind]
    ASSIGNMENT_KIND_SECRET: _ClassVar[AssignmentKind]
    ASSIGNMENT_KIND_CONFIG: _ClassVar[AssignmentKind]
    ASSIGNMENT_KIND_NETWORK: _ClassVar[AssignmentKind]
    ASSIGNMENT_KIND_VOLUME: _ClassVar[AssignmentKind]
MACHINE_STATE_STARTING: MachineState
MACHINE_STATE_LEADING: MachineState
MACHINE_STATE_REFUSED: MachineState
MACHINE_STATE_LEAVING: MachineState
NODE_ROLE_UNSPECIFIED: NodeRole
NODE_ROLE_WORKER: NodeRole
NODE_ROLE_MANAGER: NodeRole
NODE_AVAILABILITY_UNSPECIFIED: NodeAvailability
NODE_AVAILABILITY_ACTIVE: NodeAvailability
NODE_AVAILABILITY_PAUSE: NodeAvailability
NODE_AVAILABILITY_DRAIN: NodeAvailability
ASSIGNMENT_KIND_UNSPECIFIED: AssignmentKind
ASSIGNMENT_KIND_TASK: AssignmentKind
ASSIGNMENT_KIND_SECRET: AssignmentKind
ASSIGNMENT_KIND_CONFIG: AssignmentKind
ASSIGNMENT_KIND_NETWORK: AssignmentKind
ASSIGNMENT_KIND_VOLUME: AssignmentKind

class ReportHealthRequest(_message.Message):
    __slots__ = ("session_id", "report", "pending_check", "age_ms")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    PENDING_CHECK_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    report: bytes
    pending_check: str
    age_ms: int
    def __init__(self, session_id: _Optional[str] = ..., report: _Optional[bytes] = ..., pending_check: _Optional[str] = ..., age_ms: _Optional[int] = ...) -> None: ...

class ReportHealthResponse(_message.Message):
    __slots__ = ("hostnames", "period_ms")
    class HostnamesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HOSTNAMES_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    hostnames: _containers.ScalarMap[str, str]
    period_ms: int
    def __init__(self, hostnames: _Optional[_Mapping[str, str]] = ..., period_ms: _Optional[int] = ...) -> None: ...

class VolumesWatchRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class VolumesReportResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ApiValue(_message.Message):
    __slots__ = ("version", "msgpack")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MSGPACK_FIELD_NUMBER: _ClassVar[int]
    version: int
    msgpack: bytes
    def __init__(self, version: _Optional[int] = ..., msgpack: _Optional[bytes] = ...) -> None: ...

class SessionRequest(_message.Message):
    __slots__ = ("description", "previous_session_id", "address", "manager_address", "data_path_address", "is_probe", "host_networks", "has_disk_fault", "boot_id", "uptime_s", "disk_mark")
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    MANAGER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    IS_PROBE_FIELD_NUMBER: _ClassVar[int]
    HOST_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    HAS_DISK_FAULT_FIELD_NUMBER: _ClassVar[int]
    BOOT_ID_FIELD_NUMBER: _ClassVar[int]
    UPTIME_S_FIELD_NUMBER: _ClassVar[int]
    DISK_MARK_FIELD_NUMBER: _ClassVar[int]
    description: ApiValue
    previous_session_id: str
    address: str
    manager_address: str
    data_path_address: str
    is_probe: bool
    host_networks: HostNetworks
    has_disk_fault: bool
    boot_id: str
    uptime_s: float
    disk_mark: DiskMark
    def __init__(self, description: _Optional[_Union[ApiValue, _Mapping]] = ..., previous_session_id: _Optional[str] = ..., address: _Optional[str] = ..., manager_address: _Optional[str] = ..., data_path_address: _Optional[str] = ..., is_probe: _Optional[bool] = ..., host_networks: _Optional[_Union[HostNetworks, _Mapping]] = ..., has_disk_fault: _Optional[bool] = ..., boot_id: _Optional[str] = ..., uptime_s: _Optional[float] = ..., disk_mark: _Optional[_Union[DiskMark, _Mapping]] = ...) -> None: ...

class DiskMark(_message.Message):
    __slots__ = ("number", "time_ns")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    number: int
    time_ns: int
    def __init__(self, number: _Optional[int] = ..., time_ns: _Optional[int] = ...) -> None: ...

class CheckMachineRequest(_message.Message):
    __slots__ = ("machine", "state")
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    machine: SessionRequest
    state: MachineState
    def __init__(self, machine: _Optional[_Union[SessionRequest, _Mapping]] = ..., state: _Optional[_Union[MachineState, str]] = ...) -> None: ...

class CheckMachineResponse(_message.Message):
    __slots__ = ("is_final", "addresses")
    IS_FINAL_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    is_final: bool
    addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, is_final: _Optional[bool] = ..., addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class HostNetworks(_message.Message):
    __slots__ = ("subnets", "routes", "bridges")
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    BRIDGES_FIELD_NUMBER: _ClassVar[int]
    subnets: _containers.RepeatedScalarFieldContainer[str]
    routes: _containers.RepeatedScalarFieldContainer[str]
    bridges: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, subnets: _Optional[_Iterable[str]] = ..., routes: _Optional[_Iterable[str]] = ..., bridges: _Optional[_Iterable[str]] = ...) -> None: ...

class SessionMessage(_message.Message):
    __slots__ = ("leader", "session_id", "heartbeat_period_ms", "managers", "role", "root_certificates", "renew_certificate", "availability", "trust_policy", "has_access_policy", "reconnect_window_ms", "successor_address", "compatibility_level", "address_pools", "node_blocks", "link_mtu", "has_wireguard", "api_port")
    LEADER_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    ROOT_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    RENEW_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    TRUST_POLICY_FIELD_NUMBER: _ClassVar[int]
    HAS_ACCESS_POLICY_FIELD_NUMBER: _ClassVar[int]
    RECONNECT_WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    SUCCESSOR_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    COMPATIBILITY_LEVEL_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_POOLS_FIELD_NUMBER: _ClassVar[int]
    NODE_BLOCKS_FIELD_NUMBER: _ClassVar[int]
    LINK_MTU_FIELD_NUMBER: _ClassVar[int]
    HAS_WIREGUARD_FIELD_NUMBER: _ClassVar[int]
    API_PORT_FIELD_NUMBER: _ClassVar[int]
    leader: Manager
    session_id: str
    heartbeat_period_ms: int
    managers: _containers.RepeatedCompositeFieldContainer[Manager]
    role: NodeRole
    root_certificates: bytes
    renew_certificate: bool
    availability: NodeAvailability
    trust_policy: bytes
    has_access_policy: bool
    reconnect_window_ms: int
    successor_address: str
    compatibility_level: str
    address_pools: _containers.RepeatedScalarFieldContainer[str]
    node_blocks: _containers.RepeatedScalarFieldContainer[str]
    link_mtu: int
    has_wireguard: bool
    api_port: bytes
    def __init__(self, leader: _Optional[_Union[Manager, _Mapping]] = ..., session_id: _Optional[str] = ..., heartbeat_period_ms: _Optional[int] = ..., managers: _Optional[_Iterable[_Union[Manager, _Mapping]]] = ..., role: _Optional[_Union[NodeRole, str]] = ..., root_certificates: _Optional[bytes] = ..., renew_certificate: _Optional[bool] = ..., availability: _Optional[_Union[NodeAvailability, str]] = ..., trust_policy: _Optional[bytes] = ..., has_access_policy: _Optional[bool] = ..., reconnect_window_ms: _Optional[int] = ..., successor_address: _Optional[str] = ..., compatibility_level: _Optional[str] = ..., address_pools: _Optional[_Iterable[str]] = ..., node_blocks: _Optional[_Iterable[str]] = ..., link_mtu: _Optional[int] = ..., has_wireguard: _Optional[bool] = ..., api_port: _Optional[bytes] = ...) -> None: ...

class Manager(_message.Message):
    __slots__ = ("node_id", "address", "weight")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    address: str
    weight: int
    def __init__(self, node_id: _Optional[str] = ..., address: _Optional[str] = ..., weight: _Optional[int] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("session_id", "connections", "usage", "traffic", "time_ms", "repeats_health_reports", "lag_bytes", "disk_mark")
    class LagBytesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    USAGE_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    REPEATS_HEALTH_REPORTS_FIELD_NUMBER: _ClassVar[int]
    LAG_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_MARK_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    connections: ConnectionCounts
    usage: UsageReport
    traffic: _containers.RepeatedScalarFieldContainer[bytes]
    time_ms: int
    repeats_health_reports: bool
    lag_bytes: _containers.ScalarMap[str, int]
    disk_mark: DiskMark
    def __init__(self, session_id: _Optional[str] = ..., connections: _Optional[_Union[ConnectionCounts, _Mapping]] = ..., usage: _Optional[_Union[UsageReport, _Mapping]] = ..., traffic: _Optional[_Iterable[bytes]] = ..., time_ms: _Optional[int] = ..., repeats_health_reports: _Optional[bool] = ..., lag_bytes: _Optional[_Mapping[str, int]] = ..., disk_mark: _Optional[_Union[DiskMark, _Mapping]] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("period_ms", "counted_services", "usage_period_ms", "time_ms", "task_traffic_period_ms", "next_mark")
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    COUNTED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    USAGE_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TASK_TRAFFIC_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_MARK_FIELD_NUMBER: _ClassVar[int]
    period_ms: int
    counted_services: _containers.RepeatedScalarFieldContainer[str]
    usage_period_ms: int
    time_ms: int
    task_traffic_period_ms: int
    next_mark: DiskMark
    def __init__(self, period_ms: _Optional[int] = ..., counted_services: _Optional[_Iterable[str]] = ..., usage_period_ms: _Optional[int] = ..., time_ms: _Optional[int] = ..., task_traffic_period_ms: _Optional[int] = ..., next_mark: _Optional[_Union[DiskMark, _Mapping]] = ...) -> None: ...

class ConnectionCounts(_message.Message):
    __slots__ = ("counts",)
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    counts: _containers.RepeatedCompositeFieldContainer[ConnectionCount]
    def __init__(self, counts: _Optional[_Iterable[_Union[ConnectionCount, _Mapping]]] = ...) -> None: ...

class ConnectionCount(_message.Message):
    __slots__ = ("task_id", "port", "begun", "refused", "unanswered")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    BEGUN_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    UNANSWERED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    port: int
    begun: int
    refused: int
    unanswered: int
    def __init__(self, task_id: _Optional[str] = ..., port: _Optional[int] = ..., begun: _Optional[int] = ..., refused: _Optional[int] = ..., unanswered: _Optional[int] = ...) -> None: ...

class UsageReport(_message.Message):
    __slots__ = ("age_s", "node", "tasks", "disk_bytes", "disk_free_bytes")
    AGE_S_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    age_s: float
    node: UsageSample
    tasks: _containers.RepeatedCompositeFieldContainer[UsageSample]
    disk_bytes: int
    disk_free_bytes: int
    def __init__(self, age_s: _Optional[float] = ..., node: _Optional[_Union[UsageSample, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[UsageSample, _Mapping]]] = ..., disk_bytes: _Optional[int] = ..., disk_free_bytes: _Optional[int] = ...) -> None: ...

class UsageSample(_message.Message):
    __slots__ = ("task_id", "window_s", "cpu_cores", "memory_bytes", "receive_bytes_per_s", "transmit_bytes_per_s")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    WINDOW_S_FIELD_NUMBER: _ClassVar[int]
    CPU_CORES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    TRANSMIT_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    window_s: float
    cpu_cores: float
    memory_bytes: float
    receive_bytes_per_s: float
    transmit_bytes_per_s: float
    def __init__(self, task_id: _Optional[str] = ..., window_s: _Optional[float] = ..., cpu_cores: _Optional[float] = ..., memory_bytes: _Optional[float] = ..., receive_bytes_per_s: _Optional[float] = ..., transmit_bytes_per_s: _Optional[float] = ...) -> None: ...

class PingRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PingResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PauseRequest(_message.Message):
    __slots__ = ("session_id", "has_disk_fault", "stops_tasks")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    HAS_DISK_FAULT_FIELD_NUMBER: _ClassVar[int]
    STOPS_TASKS_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    has_disk_fault: bool
    stops_tasks: bool
    def __init__(self, session_id: _Optional[str] = ..., has_disk_fault: _Optional[bool] = ..., stops_tasks: _Optional[bool] = ...) -> None: ...

class PauseResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SwitchOverRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SwitchOverResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NodeLeaveRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NodeLeaveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AssignmentsRequest(_message.Message):
    __slots__ = ("session_id", "version")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    version: int
    def __init__(self, session_id: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class AssignmentsMessage(_message.Message):
    __slots__ = ("complete", "more_follows", "set", "removed", "tasks")
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    MORE_FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    more_follows: bool
    set: _containers.RepeatedCompositeFieldContainer[Assignment]
    removed: _containers.RepeatedCompositeFieldContainer[AssignmentKey]
    tasks: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, complete: _Optional[bool] = ..., more_follows: _Optional[bool] = ..., set: _Optional[_Iterable[_Union[Assignment, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[AssignmentKey, _Mapping]]] = ..., tasks: _Optional[_Iterable[bytes]] = ...) -> None: ...

class AssignmentKey(_message.Message):
    __slots__ = ("kind", "id")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    kind: AssignmentKind
    id: str
    def __init__(self, kind: _Optional[_Union[AssignmentKind, str]] = ..., id: _Optional[str] = ...) -> None: ...

class Assignment(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: AssignmentKey
    value: ApiValue
    def __init__(self, key: _Optional[_Union[AssignmentKey, _Mapping]] = ..., value: _Optional[_Union[ApiValue, _Mapping]] = ...) -> None: ...

class TaskStatusUpdate(_message.Message):
    __slots__ = ("task_id", "status")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    status: ApiValue
    def __init__(self, task_id: _Optional[str] = ..., status: _Optional[_Union[ApiValue, _Mapping]] = ...) -> None: ...

class UpdateTaskStatusRequest(_message.Message):
    __slots__ = ("session_id", "updates")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    updates: _containers.RepeatedCompositeFieldContainer[TaskStatusUpdate]
    def __init__(self, session_id: _Optional[str] = ..., updates: _Optional[_Iterable[_Union[TaskStatusUpdate, _Mapping]]] = ...) -> None: ...

class UpdateTaskStatusResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
