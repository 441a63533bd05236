"""The visibility class of each field of a response, by module and type.

Every field that can hold text must be classified; otherwise it is hidden and a test fails.
Numbers, booleans and enums are public. A nested type uses its own entry, and a subclass inherits
the entry of its base. Classify the output of programs and builds as `LOGS` or `REVEAL`. Types are
referenced by name instead of imported, so that each process loads only the types that it uses.
"""

# ruff: noqa: E501 - most rows are one line

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from skep.api.access.visibility import (
    ADMIN,
    CHANGED_VALUE,
    CREDENTIALS,
    DRIVER_OPTIONS,
    EVENT_ACTION,
    EVENT_ATTRIBUTES,
    LOGS,
    MESSAGE,
    OMITTED,
    OMITTED_LOGS,
    PROCESSES,
    REVEAL,
    VARIABLES,
    VOLUME_OPTIONS,
    FieldVisibility,
    ObjectKind,
    classify,
)

OBJECT_KINDS: Final = {
    "skep.api.types.cluster_networks.ClusterNetwork": ObjectKind("network", "NetworkInspect", "ID"),
    "skep.api.types.configs.Config": ObjectKind("config", "ConfigInspect", "ID"),
    "skep.api.types.containers.ContainerSummary": ObjectKind("container", "ContainerInspect", "Id"),
    "skep.api.types.images.AttestationStatement": ObjectKind("image", "ImageInspect"),
    "skep.api.types.images.ImageHistoryItem": ObjectKind("image", "ImageInspect"),
    "skep.api.types.images.ImageInspect": ObjectKind("image", "ImageInspect"),
    "skep.api.types.images.ImageSummary": ObjectKind("image", "ImageInspect", "Id"),
    "skep.api.types.networks.Network": ObjectKind("network", "NetworkInspect", "Id"),
    "skep.api.types.monitoring.overview.Finding": ObjectKind(
        "service", "ServiceInspect", "ServiceID", is_optional=True
    ),
    "skep.api.types.secrets.Secret": ObjectKind("secret", "SecretInspect", "ID"),
    "skep.api.types.services.Service": ObjectKind("service", "ServiceInspect", "ID"),
    "skep.api.types.system.BuildCache": ObjectKind("build"),
    "skep.api.types.tasks.Task": ObjectKind("service", "ServiceInspect", "ServiceID"),
    "skep.api.types.volumes.Volume": ObjectKind("volume", "VolumeInspect", "Name"),
}
"""Types whose owner is looked up per object. Other types use the owner of the request's target."""

PUBLIC_DOCUMENTS: Final = frozenset({"NetworkDifferences", "TraefikConfiguration"})
"""The operations whose responses are untyped and entirely public."""

# fmt: off
FIELD_CLASSES: Final[Mapping[str, Mapping[str, Mapping[str, FieldVisibility]]]] = {
    "skep.api.types.auth.access": {
        "Quota": classify("Memory"),
        "AccessScope": classify("Name Stacks Nodes Hosts Ports VaultPaths HostPaths Images Networks Secrets Configs Volumes ID InheritedStacks"),
        "RoleRule": classify("Verbs Kinds"),
        "AccessRole": classify("Name"),
        "Grant": classify("User Group Role Scope"),
        "AccessChange": classify("Changes", Warnings=MESSAGE, Handovers=MESSAGE),
        "ScopeStatus": classify("Name"),
        "WhoAmI": classify("User Groups Method Rights"),
        "AccessDecision": classify(Reason=MESSAGE),
    },
    "skep.api.types.auth.api_port": {
        "NodeApiPort": classify("ID Hostname Names", Message=ADMIN),
        "ApiPortStatus": classify("Names ManagerCA WorkerCA Fingerprint", Warnings=ADMIN),
    },
    "skep.api.types.auth.audit": {
        "AuditRecord": classify(
            "ID Time User Credential CredentialID From Node Operation Verb Kind Object ObjectID Stack ScopeID Details Result",
            Error=MESSAGE,
        ),
        "AuditPage": classify(Warnings=MESSAGE),
    },
    "skep.api.types.cluster.autoscale": {
        "MetricStatus": classify(Note=MESSAGE, Error=MESSAGE),
        "ScalingDecision": classify("Time", Reason=MESSAGE),
        "AutoscalerStatus": classify("ID Service", Message=MESSAGE, Problem=MESSAGE),
    },
    "skep.api.types.data.backups": {
        "ResetResponse": classify("Volumes"),
    },
    "skep.api.types.data.claims": {
        "ClaimStatus": classify("Name Service NodeID Hostname Volumes GroupVolumes", Reason=MESSAGE),
    },
    "skep.api.types.monitoring.cluster_events": {
        "ClusterEvent": classify("Type ID Node NodeID Service ServiceID Stack Cursor", Action=EVENT_ACTION, Attributes=EVENT_ATTRIBUTES),
    },
    "skep.api.types.cluster_networks": {
        "PortConfig": classify("Name Protocol PublishMode"),
        "EndpointSpec": classify("Mode"),
        "EndpointVirtualIP": classify("NetworkID Addr"),
        "NetworkAttachmentConfig": classify("Target Aliases", DriverOpts=CREDENTIALS),
        "ClusterIPAMConfig": classify("Subnet Range Gateway"),
        "NetworkSpec": classify("Scope"),
        "ClusterNetwork": classify("Owner"),
        "NetworkAttachment": classify("Addresses"),
        "HostNetworks": classify(subnets=ADMIN, routes=ADMIN, bridges=ADMIN),
    },
    "skep.api.types.monitoring.cluster_stats": {
        "UsageHistory": classify("Start"),
        "ObjectStats": classify("ID Name", Reason=MESSAGE),
        "ServiceStats": classify("Stack", TrafficReason=MESSAGE),
        "NodePath": classify("From To Fault", Remedy=MESSAGE),
        "TaskStats": classify("Service ServiceID Stack Node NodeID"),
        "StatsPage": classify("Items CollectedSince"),
    },
    "skep.api.types.monitoring.cluster_status": {
        "ManagerReport": classify("NodeID Hostname Address Version", AutoUnlockError=MESSAGE, Error=MESSAGE),
        "ClusterStatus": classify("ClusterID NodeID LeaderID"),
    },
    "skep.api.types.cluster_volumes": {
        "TypeMount": classify("FsType MountFlags"),
        "VolumeAccessMode": classify("Scope Sharing"),
        "VolumeSecret": classify("Key Secret"),
        "ClusterVolumeSpec": classify("Group Availability"),
        "VolumeInfo": classify("VolumeID", VolumeContext=ADMIN),
        "PublishStatus": classify("NodeID State", PublishContext=ADMIN),
    },
    "skep.api.types.configs": {
        "ConfigSpec": classify(Data=REVEAL),
        "ConfigReference": classify("ConfigID ConfigName"),
    },
    "skep.api.types.container_spec": {
        "CredentialSpec": classify("Config File Registry"),
        "SELinuxContext": classify("User Role Type Level"),
        "SeccompOptions": classify("Mode Profile"),
        "AppArmorOptions": classify("Mode"),
        "DNSConfig": classify("Nameservers Search Options"),
        "ContainerSpec": classify(
            "Image Command Args Hostname Dir User Groups StopSignal Hosts Isolation Sysctls CapabilityAdd CapabilityDrop",
            Labels=CREDENTIALS, Env=VARIABLES,
        ),
    },
    "skep.api.types.containers": {
        "HealthConfig": classify("Test"),
        "ContainerConfig": classify(
            "Hostname Domainname User ExposedPorts Cmd Image Volumes WorkingDir Entrypoint MacAddress StopSignal Shell",
            Env=VARIABLES, OnBuild=REVEAL, Labels=CREDENTIALS,
        ),
        "RestartPolicy": classify("Name"),
        "LogConfig": classify("Type", Config=CREDENTIALS),
        "DeviceMapping": classify("PathOnHost PathInContainer CgroupPermissions"),
        "DeviceRequest": classify("Driver DeviceIDs Capabilities", Options=CREDENTIALS),
        "WeightDevice": classify("Path"),
        "ThrottleDevice": classify("Path"),
        "Ulimit": classify("Name"),
        "BindOptions": classify("Propagation"),
        "VolumeDriverConfig": classify("Name", Options=DRIVER_OPTIONS),
        "VolumeOptions": classify("Subpath", Labels=CREDENTIALS),
        "TmpfsOptions": classify("Options"),
        "ImageOptions": classify("Subpath"),
        "Mount": classify("Type Source Target Consistency"),
        "Resources": classify("CgroupParent CpusetCpus CpusetMems DeviceCgroupRules"),
        "HostConfig": classify(
            "Binds ContainerIDFile NetworkMode PortBindings VolumeDriver VolumesFrom CapAdd CapDrop CgroupnsMode Dns DnsOptions DnsSearch "
            "ExtraHosts GroupAdd IpcMode Cgroup Links PidMode SecurityOpt StorageOpt Tmpfs UTSMode UsernsMode Sysctls Runtime Isolation "
            "MaskedPaths ReadonlyPaths",
            Annotations=CREDENTIALS,
        ),
        "ContainerCreateResponse": classify("Id", Warnings=MESSAGE),
        "ContainerUpdateResponse": classify(Warnings=MESSAGE),
        "HealthcheckResult": classify("Start End", Output=LOGS),
        "Health": classify("Status"),
        "ContainerState": classify("Status StartedAt FinishedAt", Error=MESSAGE),
        "MountPoint": classify("Type Name Source Destination Driver Mode Propagation"),
        "DriverData": classify("Name Data"),
        "NetworkSettings": classify(
            "Bridge SandboxID SandboxKey Ports LinkLocalIPv6Address SecondaryIPAddresses SecondaryIPv6Addresses EndpointID Gateway "
            "GlobalIPv6Address IPAddress IPv6Gateway MacAddress Networks",
        ),
        "SnapshotStorage": classify("Name"),
        "ContainerInspectResponse": classify(
            "Id Created Path Args Image ResolvConfPath HostnamePath HostsPath LogPath Name Driver Platform MountLabel ProcessLabel "
            "AppArmorProfile ExecIDs ImageManifestDescriptor",
        ),
        "Port": classify("IP Type"),
        "SummaryHostConfig": classify("NetworkMode", Annotations=CREDENTIALS),
        "SummaryNetworkSettings": classify("Networks"),
        "HealthSummary": classify("Status"),
        "ContainerSummary": classify("Id Names Image ImageID ImageManifestDescriptor Command State Status", Labels=CREDENTIALS),
        "ContainerWaitExitError": classify(Message=MESSAGE),
        "ContainerTopResponse": classify("Titles", Processes=PROCESSES),
        "FilesystemChange": classify(Path=LOGS),
    },
    "skep.api.types.deploys.contents": {
        "RotateResponse": classify("ID Services Jobs AlreadyRefusing ChangedSecrets", Warnings=MESSAGE),
        "RevokedVersion": classify("Name"),
        "RevokeResponse": classify("Variables", Warnings=MESSAGE),
        "PlannedUpdate": classify("Service Strategy"),
        "RotationPlan": classify("ChangedSecrets", Warnings=MESSAGE),
        "ServiceRotation": classify("Service", Message=MESSAGE),
        "HistoryEntry": classify("ID CreatedAt ExpiresAt Author UsedBy KeptFor", SyncProblem=MESSAGE),
        "VersionUse": classify("Name ID Service Use Task Node State"),
    },
    "skep.api.types.events": {
        "EventActor": classify("ID", Attributes=EVENT_ATTRIBUTES),
        "EventMessage": classify("id from_ Type scope", status=EVENT_ACTION, Action=EVENT_ACTION),
    },
    "skep.api.types.exec": {
        "ExecCreateResponse": classify("Id"),
        "ProcessConfig": classify("user", entrypoint=REVEAL, arguments=REVEAL),
        "ExecInspectResponse": classify("ID ContainerID DetachKeys"),
    },
    "skep.api.types.networking.gateway": {
        "RouteStatus": classify("Service Host Path Certificate ExpiresAt RedirectTo Guards", CertificateError=MESSAGE),
        "WildcardStatus": classify("Name ExpiresAt"),
        "GatewayStatus": classify(Problems=MESSAGE),
    },
    "skep.api.types.deploys.hazards": {
        "Hazard": classify("Kind Object Name", Message=MESSAGE, Remedy=MESSAGE),
    },
    "skep.api.types.distribution.image_cleanup": {
        "ClusterImage": classify("Name Repository Tags Namespace Digest Source Nodes UserNodes Services Rollbacks"),
        "NodeFailure": classify("Node", Error=MESSAGE),
        "NodePruneReport": classify("Node", Error=MESSAGE),
        "RemovedImage": classify("Name ID"),
        "StoredImage": classify("ID Digests"),
        "StoredName": classify("Namespace Repository Tag Digest"),
    },
    "skep.api.types.images": {
        "ImageManifestData": classify("Platform Containers"),
        "AttestationManifestData": classify("For"),
        "ImageManifestSummary": classify("ID Descriptor Kind"),
        "AttestationStatement": classify("Descriptor PredicateType", Statement=OMITTED),
        "ImageSummary": classify("Id ParentId RepoDigests RepoTags Descriptor", Labels=CREDENTIALS),
        "ImageConfig": classify(
            "User ExposedPorts Entrypoint Cmd Volumes WorkingDir StopSignal Shell",
            Env=VARIABLES, Labels=CREDENTIALS, OnBuild=REVEAL,
        ),
        "FullImageConfig": classify(
            "User ExposedPorts Entrypoint Cmd Volumes WorkingDir StopSignal Shell",
            Env=VARIABLES, Labels=CREDENTIALS, OnBuild=REVEAL,
        ),
        "RootFS": classify("Type Layers"),
        "ImageMetadata": classify("LastTagTime"),
        "ImageInspect": classify(
            "Id RepoTags RepoDigests Created Author Architecture Variant Os OsVersion Parent DockerVersion Container Descriptor",
            Comment=REVEAL,
        ),
        "ImageHistoryItem": classify("Id Tags", Comment=REVEAL, CreatedBy=REVEAL),
        "ImageDeleteItem": classify("Untagged Deleted"),
    },
    "skep.api.types.auth.logins": {
        "TokenResponse": classify("ID Token User", Warnings=MESSAGE),
        "CredentialStatus": classify("ID User Description ParentID"),
        "AccessChangeResponse": classify(Warnings=MESSAGE),
    },
    "skep.api.types.monitoring.logs": {
        "StackLogLine": classify("Time Service Task TaskID Node Stream", Text=LOGS, Error=MESSAGE, Warning=MESSAGE),
    },
    "skep.api.types.monitoring.kept_logs": {
        "KeptLog": classify("TaskID ServiceID Service Stack Node StartedAt FinishedAt RemovedAt"),
        "LastLines": classify(Lines=LOGS),
    },
    "skep.api.types.cluster.drain_plans": {
        "DrainCopy": classify("Image From"),
        "DrainMove": classify("ID Name From To Action", Reason=MESSAGE),
    },
    "skep.api.types.networks": {
        "PortBinding": classify("HostIp HostPort"),
        "EndpointIPAMConfig": classify("IPv4Address IPv6Address LinkLocalIPs"),
        "EndpointSettings": classify(
            "Links Aliases MacAddress NetworkID EndpointID Gateway IPAddress IPv6Gateway GlobalIPv6Address DNSNames",
            DriverOpts=CREDENTIALS,
        ),
        "IPAMConfig": classify("Subnet IPRange Gateway AuxiliaryAddresses"),
        "IPAM": classify("Driver", Options=CREDENTIALS),
        "NetworkConfigReference": classify("Network"),
        "EndpointResource": classify("Name EndpointID MacAddress IPv4Address IPv6Address"),
        "PeerInfo": classify("Name IP"),
        "NetworkTaskInfo": classify("Name EndpointID EndpointIP Info"),
        "ServiceInfo": classify("VIP Ports"),
        "IPAMStatus": classify("Subnets"),
        "Network": classify("Name Id Created Scope Driver Containers Services", Options=CREDENTIALS, Labels=CREDENTIALS),
        "NetworkCreateResponse": classify("Id", Warning=MESSAGE),
        "NetworkPruneResponse": classify("NetworksDeleted"),
    },
    "skep.api.types.nodes": {
        "NodeSpec": classify("Name Role Availability", Labels=CREDENTIALS),
        "Platform": classify("Architecture OS"),
        "PluginDescription": classify("Type Name"),
        "EngineDescription": classify("EngineVersion", Labels=CREDENTIALS),
        "TLSInfo": classify("TrustRoot CertIssuerSubject CertIssuerPublicKey"),
        "NodeCSIInfo": classify("PluginName NodeID"),
        "Topology": classify("Segments"),
        "NodeDescription": classify("Hostname"),
        "NodeStatus": classify("State Addr", Message=MESSAGE),
        "ManagerStatus": classify("Reachability Addr"),
        "DrainTask": classify("ID Name", Reason=MESSAGE),
        "DrainStatus": classify("State StartedAt Deadline EndedAt ForcedTasks WaitingServices", Message=MESSAGE),
    },
    "skep.api.types.objects": {
        "ClusterObject": classify("ID CreatedAt UpdatedAt"),
        "Annotations": classify("Name", Labels=CREDENTIALS),
        "Driver": classify("Name", Options=CREDENTIALS),
        "IDResponse": classify("ID"),
    },
    "skep.api.types.monitoring.overview": {
        "GroupStatus": classify("Service"),
        "GroupMemberStatus": classify("Name Node"),
        "StatusAdvice": classify("Reason Names Command IsProblem", Message=MESSAGE),
        "Finding": classify("Reason Kind Name Command Since After TaskID ServiceID Stack NodeID", Message=MESSAGE, Output=LOGS),
        "StatusCheck": classify("Name"),
    },
    "skep.api.types.deploys.plan_notes": {
        "PlanNote": classify("Kind Object", Message=MESSAGE, Remedy=MESSAGE),
    },
    "skep.api.types.auth.providers": {
        "JobRule": classify("User Claims"),
        "Provider": classify("Name Issuer CA Lifetime ClientID PublicClientSecret Scopes RedirectURI NameClaim GroupsClaim Audience"),
    },
    "skep.api.types.registry": {
        "AuthResponse": classify("Status IdentityToken"),
    },
    "skep.api.types.resources": {
        "NamedGenericResource": classify("Kind Value"),
        "DiscreteGenericResource": classify("Kind"),
    },
    "skep.api.types.data.restores": {
        "SnapshotSelection": classify("Stack Volume Scope Repository IDs"),
        "SnapshotStatus": classify("ID Time Volume Stack Scope Repository Cluster SetVolumes"),
        "SnapshotList": classify(Failures=MESSAGE),
        "PlannedVolume": classify("Name StandbyTime Copy LoadedBy Node Replaces"),
        "RestorePlan": classify("Stack Node OtherNodes Services OperationID", Warnings=MESSAGE, Problems=MESSAGE),
        "RecoveryPlan": classify("Nodes Undecided", Warnings=MESSAGE, Problems=MESSAGE),
    },
    "skep.api.types.deploys.revisions": {
        "ServiceRevision": classify("CreatedAt Author"),
        "ServiceRollbackPlan": classify(Warnings=MESSAGE),
    },
    "skep.api.types.deploys.releases": {"StackRelease": classify("Commit Message")},
    "skep.api.types.deploys.rollouts": {
        "RolloutProgress": classify("WaitsFor", Message=MESSAGE),
        "RolloutSide": classify("Side"),
        "RolloutCheck": classify("Name State Values", Message=MESSAGE),
        "RolloutResult": classify("Strategy State StableImage NewImage StartedAt EndedAt", Reason=MESSAGE),
        "RolloutStatus": classify("StateID Service Strategy State Since", Message=MESSAGE, NotificationError=MESSAGE),
        "RolloutSeries": classify("Unit"),
    },
    "skep.api.types.cluster.runs": {
        "RunTask": classify("ID Name Node ContainerID", Err=MESSAGE),
    },
    "skep.api.types.deploys.sealed_secrets": {
        "SealResponse": classify("Values", Warnings=MESSAGE),
        "SealingKeyStatus": classify("ID CreatedAt"),
    },
    "skep.api.types.secrets": {
        "SecretSpec": classify(Data=ADMIN),
        "FileTarget": classify("Name UID GID"),
        "SecretReference": classify("SecretID SecretName"),
    },
    "skep.api.types.data.service_volumes": {
        "ServiceVolume": classify("Name Target Placement Home Nodes"),
    },
    "skep.api.types.services": {
        "UpdateConfig": classify("FailureAction Order"),
        "UpdateStatus": classify("State StartedAt CompletedAt", Message=MESSAGE),
        "JobStatus": classify("LastExecution NextExecution"),
        "ServiceCreateResponse": classify("ID", Warnings=MESSAGE),
        "ServiceUpdateResponse": classify(Warnings=MESSAGE),
    },
    "skep.api.types.deploys.promotion": {
        "PromotedImage": classify("Service Image NodeID"),
        "ReleasedImage": classify("Image Labels NodeIDs"),
        "RunningRelease": classify("Stack ClusterID Images Commits Problems"),
    },
    "skep.api.types.deploys.stack_builds": {
        "DeployedBuild": classify("Digest Label Records"),
        "PlannedBuild": classify("Source Platforms NodeID Node Problem Deployed Settings"),
    },
    "skep.api.types.deploys.stacks": {
        "FailingService": classify("Name", Message=MESSAGE),
        "StackSettings": classify("DeployedCommit LatestCommit"),
        "ProjectOrigin": classify("Commits Remotes Folders"),
        "StackProject": classify("Dialect Directory Folders"),
        "FieldChange": classify("Path", Old=CHANGED_VALUE, New=CHANGED_VALUE),
        "TaskForecast": classify("Unplaced"),
        "StackChange": classify("Kind Name Action Strategy"),
        "PlannedPhase": classify("Services Jobs Images Volumes"),
        "StackBuild": classify("Repositories Services Platforms Node Reason"),
        "StackPlan": classify("Stack ID", Warnings=MESSAGE, Errors=MESSAGE),
        "StackRollbackPlan": classify("Stack", Warnings=MESSAGE, Errors=MESSAGE),
        "StackDeployResponse": classify(Warnings=MESSAGE),
        "StackHistoryEntry": classify("Summary Author CreatedAt EndedAt Message Commit Images", Reason=MESSAGE, Errors=MESSAGE),
        "WatchStatus": classify("StartedAt EndsAt", Reason=MESSAGE),
        "FailedTask": classify("Name Node", Error=MESSAGE, Log=LOGS, HealthOutput=LOGS, Note=MESSAGE),
        "StackServiceStatus": classify("Name Image", Message=MESSAGE, Unproven=MESSAGE, Settings=MESSAGE, Notes=MESSAGE, HealthOutput=OMITTED_LOGS),
        "StackStatus": classify("Name LostEndpoints"),
    },
    "skep.api.types.deploys.environments": {"StackEnvironment": classify("Name"), "PreviewRemoval": classify("Objects Nodes", Waiting=MESSAGE), "EnvironmentStatus": classify("Name Addresses ExpiresAt")},
    "skep.api.types.data.database_settings": {"SettingsReport": classify("Names")},
    "skep.api.types.distribution.image_settings": {
        "ImageSettings": classify("Entrypoint Cmd Volumes User ExposedPorts Architecture Base", Env=VARIABLES),
    },
    "skep.api.types.deploys.readiness": {"PortReport": classify("Address"), "TcpListener": classify("address")},
    "skep.api.types.stats": {
        "BlkioStatEntry": classify("op"),
        "MemoryStats": classify("stats"),
        "ContainerStatsResponse": classify("id name os_type read networks preread"),
    },
    "skep.api.types.monitoring.summaries": {
        "SummaryPage": classify("Items"),
        "StackSummary": classify("Name"),
        "JobSummary": classify("Schedule State LastRunAt NextRunAt"),
        "ServiceSummary": classify("ID Name Stack Image Mode UpdateState RolloutState UpdatedAt Addresses"),
        "TaskSummary": classify("ID Name Service Stack Node NodeID Image Side State DesiredState Since StartedAt", Message=MESSAGE, Error=MESSAGE),
        "NodeSummary": classify("ID Name State Availability ManagerStatus Address Version"),
        "SecretSummary": classify("ID Name Stack Source CreatedAt ExpiresAt"),
        "CertificateExpiry": classify("Kind Name ExpiresAt"),
    },
    "skep.api.types.swarm": {
        "ExternalCA": classify("Protocol CACert", URL=MESSAGE, Options=CREDENTIALS),
        "CAConfig": classify("SigningCACert", SigningCAKey=ADMIN),
        "ClusterInfo": classify("DefaultAddrPool"),
        "JoinTokens": classify(Worker=ADMIN, Manager=ADMIN),
        "PeerNode": classify("NodeID Addr"),
        "SwarmInfo": classify("NodeID NodeAddr LocalNodeState", Error=MESSAGE, Warnings=MESSAGE),
    },
    "skep.api.types.system": {
        "PlatformName": classify("Name"),
        "ComponentVersion": classify("Name Version Details"),
        "SystemVersion": classify("Version ApiVersion MinAPIVersion GitCommit GoVersion Os Arch KernelVersion BuildTime"),
        "PluginsInfo": classify("Volume Network Authorization Log"),
        "IndexInfo": classify("Name", Mirrors=MESSAGE),
        "RegistryServiceConfig": classify("InsecureRegistryCIDRs IndexConfigs", Mirrors=MESSAGE),
        "Runtime": classify("path status", runtimeArgs=MESSAGE),
        "Commit": classify("ID Expected"),
        "AddressPoolInfo": classify("Base"),
        "FirewallInfo": classify("Driver Info"),
        "SystemInfo": classify(
            "ID Driver DriverStatus SystemTime LoggingDriver CgroupDriver CgroupVersion KernelVersion OperatingSystem OSVersion OSType "
            "Architecture IndexServerAddress DockerRootDir NoProxy Name ServerVersion Runtimes DefaultRuntime Isolation InitBinary "
            "SecurityOptions CDISpecDirs",
            HttpProxy=MESSAGE, HttpsProxy=MESSAGE, Labels=MESSAGE, Warnings=MESSAGE,
        ),
        "DiskUsageSummary": classify("Items"),
        "LegacyDataUsage": classify("Images Containers Volumes BuildCache"),
        "BuildCache": classify("ID Parents Type CreatedAt LastUsedAt", Description=LOGS),
        "BuildPruneReport": classify("CachesDeleted"),
    },
    "skep.api.types.tasks": {
        "RestartPolicy": classify("Condition"),
        "SpreadOver": classify("SpreadDescriptor"),
        "Placement": classify("Constraints"),
        "PluginPrivilegeSpec": classify("name description value"),
        "PluginSpec": classify("name remote", env=VARIABLES),
        "NetworkAttachmentSpec": classify("ContainerID Addresses"),
        "TaskSpec": classify("Runtime"),
        "ContainerStatus": classify("ContainerID"),
        "ReloadStatus": classify(Err=MESSAGE),
        "TaskStatus": classify("Timestamp UnnamedVolumes", Message=MESSAGE, Err=MESSAGE),
        "VolumeAttachment": classify("ID Source Target"),
        "Task": classify("Name ServiceID NodeID", Labels=CREDENTIALS),
    },
    "skep.api.types.monitoring.traffic": {
        "TrafficHistory": classify("Start"),
        "GatewayLogEntry": classify("Time Node Service ServiceID Task TaskID Reason", Client=LOGS, Method=LOGS, Host=LOGS, Path=LOGS, Warning=MESSAGE, Error=MESSAGE),
    },
    "skep.api.types.distribution.trust": {
        "TrustRule": classify("Repositories Signers"),
        "TrustPolicyResponse": classify(Warnings=MESSAGE),
        "ImageVerdict": classify("Image Repository Rule Signers Digest SignedBy Identity", Problem=MESSAGE),
        "CosignSigner": classify("PublicKey"),
        "SigstoreInstance": classify("TUFRoot TrustedRoot", TUFMirror=MESSAGE),
        "KeylessSigner": classify("Issuer Identity IdentityPattern"),
        "NotationSigner": classify("Certificates Identities RevocationLists"),
        "Signer": classify("Name", Annotations=CREDENTIALS),
    },
    "skep.api.types.data.volume_operations": {
        "VolumeOperationStatus": classify("ID Drains Output Repository Volumes Services SourceNode TargetNode CreatedAt UpdatedAt", Message=MESSAGE, Notes=MESSAGE),
    },
    "skep.api.types.data.node_volumes": {
        "ReportedVolume": classify("Name Driver Storage CreatedAt Owner CopyOf Writer PreviewID"),
    },
    "skep.api.types.data.volume_listing": {
        "ListedCopy": classify("Name Node NodeID KeptAt PartOf"),
        "ListedMember": classify("Name Home Volumes"),
        "ListedStandby": classify("Node Time Problem"),
        "ListedVolume": classify("Name Stack Home Nodes Services LastBackup BackupProblem LastProven"),
        "RemovedData": classify("ID Name Node NodeID CreatedAt"),
        "VolumeRemoval": classify("Volume Stack Home"),
        "PrunedCopy": classify("ID Volume", Reason=MESSAGE),
    },
    "skep.api.types.volumes": {
        "Volume": classify("CreatedAt Driver Mountpoint Name Scope", Labels=CREDENTIALS, Options=VOLUME_OPTIONS, Status=OMITTED),
        "VolumeListResponse": classify(Warnings=MESSAGE),
        "VolumesPruneResponse": classify("VolumesDeleted"),
    },
    "skep.api.types.networking.wireguard_status": {
        "WireGuardNodeStatus": classify("NodeID Name Address PublicKey KeyCreatedAt Endpoints Implementation RelayedPeers UnreachablePeers", Error=MESSAGE),
        "WireGuardStatus": classify(WaitingFor=MESSAGE),
        "WireGuardSupport": classify(Problem=MESSAGE),
    },
    "engine.containers.remove": {
        "ContainerPruneResponse": classify("ContainersDeleted"),
    },
    "skep.registry.core.manifest": {
        "OciPlatform": classify("architecture os os_version os_features variant"),
        "Descriptor": classify("mediaType digest artifactType", urls=MESSAGE, annotations=CREDENTIALS),
    },
    "skep.registry.core.search": {
        "SearchResult": classify("name description"),
    },
}
# fmt: on
