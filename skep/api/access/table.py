"""The table of all operations of the daemon and the managers.

The table determines which requests the daemon forwards, which go to the leader, which rights they
require, and which writes need newer managers. A test fails for a route without a row, and for a row
without a route.
"""

# ruff: noqa: E501 - each row is one line

from __future__ import annotations

from functools import lru_cache
from typing import Final

from skep.api.access.operation import AccessLevel, MinRelease, Operation, Server, Transfer
from skep.api.access.route_index import RouteIndex

DAEMON: Final = Server.DAEMON
ANY_NODE: Final = Server.DAEMON | Server.TASK_NODE
EVERY_NODE: Final = Server.DAEMON | Server.EVERY_NODE
MANAGER: Final = Server.MANAGER
MANAGER_LOCAL: Final = Server.MANAGER_LOCAL
LEADER: Final = Server.LEADER
LEADER_IF_REACHABLE: Final = Server.LEADER_IF_REACHABLE
STANDALONE: Final = Server.STANDALONE
HEALTH_PORT: Final = Server.HEALTH_PORT
METRICS_PORT: Final = Server.METRICS_PORT
BUILDKIT: Final = Server.BUILDKIT
BUILD_CLIENT: Final = Server.BUILD_CLIENT
STREAM: Final = Transfer.STREAM
HIJACK: Final = Transfer.HIJACK
CLUSTER: Final = AccessLevel.CLUSTER
TARGET: Final = AccessLevel.TARGET
FILTERED: Final = AccessLevel.FILTERED
SHARED: Final = AccessLevel.SHARED
SELF: Final = AccessLevel.SELF
PUBLIC: Final = AccessLevel.PUBLIC

_ROLLOUTS: Final = MinRelease("0.2.0", "rollouts")
_REVISIONS: Final = MinRelease("0.2.0", "rollbacks to a revision")
_VERSIONS: Final = MinRelease("0.2.0", "new versions of secrets and configs")
_VERSION_ROLLBACKS: Final = MinRelease("0.3.0", "rollbacks and dry runs of secrets and configs")
_STACKS: Final = MinRelease("0.3.0", "stack plans and deploys")
_ACCESS_POLICIES: Final = MinRelease("0.3.0", "access policies")
_TRUST_POLICIES: Final = MinRelease("0.3.0", "trust policies")
_CLAIMS: Final = MinRelease("0.3.0", "stateful services")
_DRAINS: Final = MinRelease("0.3.0", "drains with a deadline")
_CLUSTER_VOLUMES: Final = MinRelease("0.3.0", "cluster volumes")
IDENTITY_ROUTES: Final = MinRelease("0.3.0", "identity tokens")
COMPATIBILITY_ROUTES: Final = MinRelease("0.4.0", "compatibility levels")
_ROLLBACK_PLANS: Final = MinRelease("0.4.0", "plans of rollbacks")
_RUNS: Final = MinRelease("0.4.0", "one-off tasks and runs of jobs")
_ADOPTED_VOLUMES: Final = MinRelease("0.4.0", "adopted volumes")

# fmt: off
SKEP_OPERATIONS: Final = (
    Operation("HealthLive", "GET /health/live", "inspect", "system", HEALTH_PORT, reach=PUBLIC),
    Operation("HealthReady", "GET /health/ready", "inspect", "system", HEALTH_PORT, reach=PUBLIC),
    Operation("Metrics", "GET /metrics", "inspect", "system", HEALTH_PORT | METRICS_PORT, reach=PUBLIC),
    Operation("OpenApi", "GET /openapi.json", "inspect", "system", DAEMON | MANAGER_LOCAL, reach=SELF),

    Operation("ClusterOverview", "GET /cluster/overview", "inspect", "cluster", LEADER_IF_REACHABLE, reach=FILTERED),
    Operation("ClusterStatus", "GET /cluster/status", "inspect", "cluster", MANAGER_LOCAL, reach=SHARED),
    Operation("CompatibilityInspect", "GET /cluster/compatibility", "inspect", "cluster", MANAGER_LOCAL, reach=SELF),
    Operation("CompatibilityUpdate", "POST /cluster/compatibility", "update", "cluster", LEADER, since=COMPATIBILITY_ROUTES),
    Operation("NodeCompatibilityInspect", "GET /skep/compatibility", "inspect", "system", DAEMON, reach=SELF),
    Operation("NodeCompatibilityUpdate", "POST /skep/compatibility", "update", "cluster", DAEMON),
    Operation("ClusterEvents", "GET /cluster/events", "watch", "cluster", MANAGER_LOCAL, STREAM),
    Operation("ClusterEventStream", "GET /cluster/event-stream", "watch", "cluster", MANAGER, STREAM, reach=FILTERED),
    Operation("ContainerEventBatches", "GET /skep/events", "watch", "system", EVERY_NODE, STREAM, reach=FILTERED),
    Operation("ClusterBackup", "GET /cluster/backup", "reveal", "cluster", MANAGER_LOCAL, STREAM),
    Operation("ClusterRestore", "POST /cluster/restore", "create", "cluster", DAEMON),

    Operation("SigningKeyList", "GET /cluster/identity/keys", "inspect", "cluster", LEADER),
    Operation("SigningKeyRotate", "POST /cluster/identity/rotate", "update", "cluster", LEADER, since=IDENTITY_ROUTES),
    Operation("JsonWebKeySet", "GET /.well-known/jwks.json", "inspect", "system", HEALTH_PORT | METRICS_PORT, reach=PUBLIC),
    Operation("OpenIdConfiguration", "GET /.well-known/openid-configuration", "inspect", "system", HEALTH_PORT | METRICS_PORT, reach=PUBLIC),

    Operation("ClusterSummary", "GET /cluster/summary", "inspect", "cluster", LEADER_IF_REACHABLE, reach=FILTERED),
    Operation("StackSummaryList", "GET /cluster/summary/stacks", "list", "stack", MANAGER, reach=FILTERED),
    Operation("ServiceSummaryList", "GET /cluster/summary/services", "list", "service", MANAGER, reach=FILTERED),
    Operation("TaskSummaryList", "GET /cluster/summary/tasks", "list", "task", MANAGER, reach=FILTERED),
    Operation("NodeSummaryList", "GET /cluster/summary/nodes", "list", "node", MANAGER, reach=FILTERED),
    Operation("SecretSummaryList", "GET /cluster/summary/secrets", "list", "secret", MANAGER, reach=FILTERED),

    Operation("NodeStatsList", "GET /cluster/stats/nodes", "list", "node", LEADER, reach=FILTERED),
    Operation("ServiceStatsList", "GET /cluster/stats/services", "list", "service", LEADER, reach=FILTERED),
    Operation("TaskStatsList", "GET /cluster/stats/tasks", "list", "task", LEADER, reach=FILTERED),
    Operation("UsageMetrics", "GET /cluster/stats/metrics", "inspect", "cluster", LEADER, reach=FILTERED),

    Operation("GatewayStatus", "GET /cluster/gateway", "inspect", "cluster", LEADER_IF_REACHABLE, reach=FILTERED),
    Operation("TraefikConfiguration", "GET /cluster/traefik", "list", "service", MANAGER, reach=FILTERED),
    Operation("TraefikProvider", "GET /traefik", "list", "service", METRICS_PORT, reach=PUBLIC),
    Operation("NodeHealthInspect", "GET /skep/health", "inspect", "node", DAEMON, reach=CLUSTER),
    Operation("NetworkDifferences", "GET /skep/networks/differences", "inspect", "network", DAEMON, reach=CLUSTER),

    Operation("NodeDrain", "POST /nodes/{id}/drain", "update", "node", LEADER, since=_DRAINS),
    Operation("NodeDrainInspect", "GET /nodes/{id}/drain", "inspect", "node", MANAGER, reach=CLUSTER),
    Operation("NodeDrainPlan", "GET /nodes/{id}/drain/plan", "inspect", "node", MANAGER, reach=CLUSTER),
    Operation("ContainerPortForward", "POST /containers/{id:path}/port-forward", "exec", "container", ANY_NODE, HIJACK, reach=TARGET),

    Operation("ServiceLogLines", "GET /services/{id}/log-lines", "logs", "service", MANAGER, STREAM, reach=TARGET),
    Operation("ServiceVolumeList", "GET /services/{id}/volumes", "inspect", "service", MANAGER, reach=TARGET),
    Operation("RevisionList", "GET /services/{id}/revisions", "inspect", "service", MANAGER, reach=TARGET),
    Operation("ServiceDiff", "GET /services/{id}/diff", "inspect", "service", MANAGER, reach=TARGET),
    Operation("RevisionRollback", "POST /services/{id}/revisions/{number}", "update", "service", LEADER, reach=TARGET, since=_REVISIONS),

    Operation("AccessPolicyInspect", "GET /cluster/access", "inspect", "access", MANAGER, reach=CLUSTER),
    Operation("AccessPolicyApply", "POST /cluster/access", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("AccessPolicyDelete", "DELETE /cluster/access", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("ScopeList", "GET /cluster/access/scopes", "list", "stack", MANAGER, reach=FILTERED),
    Operation("GrantList", "GET /cluster/access/grants", "list", "access", MANAGER, reach=FILTERED),
    Operation("GrantCreate", "POST /cluster/access/grants/create", "create", "access", LEADER, reach=FILTERED, since=_ACCESS_POLICIES),
    Operation("GrantDelete", "POST /cluster/access/grants/remove", "delete", "access", LEADER, reach=FILTERED, since=_ACCESS_POLICIES),
    Operation("WhoAmI", "GET /access/whoami", "inspect", "access", DAEMON | MANAGER_LOCAL, reach=SELF),
    Operation("CanI", "GET /access/can-i", "inspect", "access", DAEMON | MANAGER_LOCAL, reach=SELF),

    Operation("Login", "POST /cluster/access/login", "create", "access", LEADER, reach=PUBLIC, since=_ACCESS_POLICIES),
    Operation("LoginProviderList", "GET /cluster/access/login/providers", "list", "access", MANAGER, reach=PUBLIC),
    Operation("IdTokenLogin", "POST /cluster/access/login/oidc", "create", "access", LEADER, reach=PUBLIC, since=_ACCESS_POLICIES),
    Operation("SessionLogin", "POST /cluster/access/login/session", "create", "access", LEADER, reach=PUBLIC, since=_ACCESS_POLICIES),
    Operation("IdTokenSessionLogin", "POST /cluster/access/login/oidc/session", "create", "access", LEADER, reach=PUBLIC, since=_ACCESS_POLICIES),
    Operation("Logout", "POST /cluster/access/logout", "delete", "access", LEADER, reach=SELF, since=_ACCESS_POLICIES),
    Operation("UserList", "GET /cluster/access/users", "list", "access", MANAGER),
    Operation("UserCreate", "POST /cluster/access/users", "create", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserUpdate", "POST /cluster/access/users/{name:path}/update", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserRevoke", "POST /cluster/access/users/{name:path}/revoke", "delete", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserDelete", "DELETE /cluster/access/users/{name:path}", "delete", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("TokenCreate", "POST /cluster/access/tokens", "create", "access", LEADER, reach=SELF, since=_ACCESS_POLICIES),
    Operation("CredentialList", "GET /cluster/access/credentials", "list", "access", MANAGER, reach=SELF),
    Operation("CredentialDelete", "DELETE /cluster/access/credentials/{id}", "delete", "access", LEADER, reach=SELF, since=_ACCESS_POLICIES),

    Operation("AuditSearch", "GET /cluster/audit", "list", "audit", MANAGER_LOCAL, reach=FILTERED),
    Operation("LocalAuditSearch", "GET /skep/audit", "list", "audit", EVERY_NODE | MANAGER_LOCAL, reach=CLUSTER),

    Operation("TrustPolicyInspect", "GET /cluster/trust", "inspect", "cluster", MANAGER, reach=SHARED),
    Operation("TrustPolicyApply", "POST /cluster/trust", "update", "cluster", LEADER, since=_TRUST_POLICIES),
    Operation("TrustPolicyDelete", "DELETE /cluster/trust", "update", "cluster", LEADER, since=_TRUST_POLICIES),
    Operation("TrustVerdict", "GET /cluster/trust/verdict", "inspect", "registry", LEADER, reach=SHARED),

    Operation("ClaimList", "GET /cluster/claims", "list", "claim", MANAGER, reach=FILTERED),
    Operation("ClaimAdopt", "POST /cluster/claims/adopt", "update", "claim", LEADER, reach=FILTERED, since=_ADOPTED_VOLUMES),
    Operation("ClaimMove", "POST /cluster/claims/{name}/move", "update", "claim", LEADER, reach=TARGET, since=_CLAIMS),
    Operation("ClaimRelease", "DELETE /cluster/claims/{name}", "delete", "claim", LEADER, reach=TARGET, since=_CLAIMS),

    Operation("OneOffCreate", "POST /services/{id}/one-off", "exec", "container", LEADER, reach=TARGET, since=_RUNS),
    Operation("OneOffStart", "POST /tasks/{id}/start", "exec", "container", LEADER, reach=TARGET, since=_RUNS),
    Operation("OneOffRenew", "POST /tasks/{id}/renew", "exec", "container", LEADER, reach=TARGET, since=_RUNS),
    Operation("OneOffRemove", "POST /tasks/{id}/remove", "exec", "container", LEADER, reach=TARGET, since=_RUNS),
    Operation("JobRunStart", "POST /services/{id}/job-run", "control", "service", LEADER, reach=TARGET, since=_RUNS),
    Operation("JobRunInspect", "GET /services/{id}/job-run", "inspect", "service", MANAGER, reach=TARGET),

    Operation("AutoscalerList", "GET /cluster/autoscalers", "list", "service", LEADER, reach=FILTERED),
    Operation("AutoscalerInspect", "GET /services/{id}/autoscaler", "inspect", "service", LEADER, reach=TARGET),

    Operation("RolloutList", "GET /cluster/rollouts", "list", "rollout", MANAGER_LOCAL, reach=FILTERED),
    Operation("RolloutInspect", "GET /services/{id}/rollout", "inspect", "rollout", LEADER_IF_REACHABLE, reach=TARGET),
    Operation("RolloutHistory", "GET /services/{id}/rollouts", "inspect", "rollout", LEADER_IF_REACHABLE, reach=TARGET),
    Operation("RolloutSeries", "GET /services/{id}/rollout/series", "inspect", "rollout", LEADER, reach=TARGET),
    Operation("RolloutControl", "POST /services/{id}/rollout/{verb}", "control", "rollout", LEADER, reach=TARGET, since=_ROLLOUTS),

    Operation("StackList", "GET /stacks", "list", "stack", MANAGER, reach=FILTERED),
    Operation("StackInspect", "GET /stacks/{name}", "inspect", "stack", MANAGER, reach=TARGET),
    Operation("StackLogs", "GET /stacks/{name}/logs", "logs", "stack", MANAGER, STREAM, reach=TARGET),
    Operation("StackHistory", "GET /stacks/{name}/revisions", "inspect", "stack", MANAGER, reach=TARGET),
    Operation("StackSettings", "GET /stacks/{name}/settings", "inspect", "stack", LEADER, reach=TARGET),
    Operation("StackDiff", "GET /stacks/{name}/diff", "inspect", "stack", MANAGER, reach=TARGET),
    # A plan reveals whether a secret matches the data sent, so it needs the same right as a deploy.
    Operation("StackPlan", "POST /stacks/{name}/plan", "update", "stack", LEADER, reach=TARGET, since=_STACKS),
    Operation("StackDeploy", "POST /stacks/{name}/deploy", "update", "stack", LEADER, reach=TARGET, since=_STACKS),
    Operation("StackRollbackPlan", "POST /stacks/{name}/rollback/plan", "update", "stack", LEADER, reach=TARGET, since=_ROLLBACK_PLANS),
    Operation("StackRollback", "POST /stacks/{name}/rollback", "update", "stack", LEADER, reach=TARGET, since=_STACKS),

    Operation("SecretRotate", "POST /secrets/{id}/rotate", "update", "secret", LEADER, reach=TARGET, since=_VERSIONS),
    Operation("SecretPlan", "POST /secrets/{id}/plan", "update", "secret", LEADER, reach=TARGET, since=_VERSION_ROLLBACKS),
    Operation("SecretRollback", "POST /secrets/{id}/rollback", "update", "secret", LEADER, reach=TARGET, since=_VERSION_ROLLBACKS),
    Operation("SecretRotation", "GET /secrets/{id}/rotation", "inspect", "secret", MANAGER, reach=TARGET),
    Operation("SecretVersions", "GET /secrets/{id}/versions", "inspect", "secret", MANAGER, reach=TARGET, accepts_removed=True),
    Operation("SecretUsage", "GET /secrets/{id}/usage", "inspect", "secret", MANAGER, reach=TARGET, accepts_removed=True),
    Operation("SecretUsageList", "GET /cluster/secrets/usage", "list", "secret", MANAGER, reach=FILTERED),
    Operation("ConfigRotate", "POST /configs/{id}/rotate", "update", "config", LEADER, reach=TARGET, since=_VERSIONS),
    Operation("ConfigPlan", "POST /configs/{id}/plan", "update", "config", LEADER, reach=TARGET, since=_VERSION_ROLLBACKS),
    Operation("ConfigRollback", "POST /configs/{id}/rollback", "update", "config", LEADER, reach=TARGET, since=_VERSION_ROLLBACKS),
    Operation("ConfigRotation", "GET /configs/{id}/rotation", "inspect", "config", MANAGER, reach=TARGET),
    Operation("ConfigVersions", "GET /configs/{id}/versions", "inspect", "config", MANAGER, reach=TARGET, accepts_removed=True),
    Operation("ConfigUsage", "GET /configs/{id}/usage", "inspect", "config", MANAGER, reach=TARGET, accepts_removed=True),
    Operation("ConfigUsageList", "GET /cluster/configs/usage", "list", "config", MANAGER, reach=FILTERED),
)
"""Skep's additions to the API, which its OpenAPI document describes."""

DOCKER_OPERATIONS: Final = (
    Operation("SystemInfo", "GET /info", "inspect", "system", DAEMON | STANDALONE | MANAGER_LOCAL, reach=SHARED),
    Operation("SystemVersion", "GET /version", "inspect", "system", DAEMON | STANDALONE, reach=SELF),
    Operation("SystemPing", "GET /_ping", "inspect", "system", DAEMON | STANDALONE, reach=PUBLIC),
    Operation("SystemPingHead", "HEAD /_ping", "inspect", "system", DAEMON | STANDALONE, reach=PUBLIC),
    Operation("SystemEvents", "GET /events", "watch", "system", DAEMON, STREAM, reach=FILTERED),
    Operation("SystemDataUsage", "GET /system/df", "inspect", "system", DAEMON, reach=FILTERED),

    Operation("ContainerList", "GET /containers/json", "list", "container", DAEMON, reach=FILTERED),
    Operation("ContainerCreate", "POST /containers/create", "create", "container", DAEMON, reach=FILTERED),
    Operation("ContainerInspect", "GET /containers/{id:path}/json", "inspect", "container", ANY_NODE, reach=TARGET),
    Operation("ContainerTop", "GET /containers/{id:path}/top", "inspect", "container", ANY_NODE, reach=TARGET),
    Operation("ContainerLogs", "GET /containers/{id:path}/logs", "logs", "container", ANY_NODE, STREAM, reach=TARGET),
    Operation("ContainerChanges", "GET /containers/{id:path}/changes", "inspect", "container", DAEMON, reach=TARGET),
    Operation("ContainerExport", "GET /containers/{id:path}/export", "export", "container", DAEMON, STREAM, reach=TARGET),
    Operation("ContainerStats", "GET /containers/{id:path}/stats", "watch", "container", ANY_NODE, STREAM, reach=TARGET),
    Operation("ContainerResize", "POST /containers/{id:path}/resize", "exec", "container", ANY_NODE, reach=TARGET),
    Operation("ContainerStart", "POST /containers/{id:path}/start", "control", "container", DAEMON, reach=TARGET),
    Operation("ContainerStop", "POST /containers/{id:path}/stop", "control", "container", DAEMON, reach=TARGET),
    Operation("ContainerRestart", "POST /containers/{id:path}/restart", "control", "container", DAEMON, reach=TARGET),
    Operation("ContainerKill", "POST /containers/{id:path}/kill", "control", "container", ANY_NODE, reach=TARGET),
    Operation("ContainerUpdate", "POST /containers/{id:path}/update", "update", "container", DAEMON, reach=TARGET),
    Operation("ContainerRename", "POST /containers/{id:path}/rename", "update", "container", DAEMON, reach=TARGET),
    Operation("ContainerPause", "POST /containers/{id:path}/pause", "control", "container", DAEMON, reach=TARGET),
    Operation("ContainerUnpause", "POST /containers/{id:path}/unpause", "control", "container", DAEMON, reach=TARGET),
    Operation("ContainerAttach", "POST /containers/{id:path}/attach", "exec", "container", ANY_NODE, HIJACK, reach=TARGET),
    Operation("ContainerAttachWebsocket", "GET /containers/{id:path}/attach/ws", "exec", "container", DAEMON, HIJACK, reach=TARGET),
    Operation("ContainerWait", "POST /containers/{id:path}/wait", "watch", "container", ANY_NODE, STREAM, reach=TARGET),
    Operation("ContainerDelete", "DELETE /containers/{id:path}", "delete", "container", DAEMON, reach=TARGET),
    Operation("ContainerArchiveInfo", "HEAD /containers/{id:path}/archive", "export", "container", ANY_NODE, reach=TARGET),
    Operation("ContainerArchive", "GET /containers/{id:path}/archive", "export", "container", ANY_NODE, STREAM, reach=TARGET),
    Operation("PutContainerArchive", "PUT /containers/{id:path}/archive", "exec", "container", ANY_NODE, STREAM, reach=TARGET),
    Operation("ContainerPrune", "POST /containers/prune", "delete", "container", DAEMON, reach=FILTERED),
    Operation("ContainerExec", "POST /containers/{id:path}/exec", "exec", "container", ANY_NODE, reach=TARGET),
    Operation("ExecStart", "POST /exec/{id}/start", "exec", "container", ANY_NODE, HIJACK, reach=TARGET),
    Operation("ExecResize", "POST /exec/{id}/resize", "exec", "container", ANY_NODE, reach=TARGET),
    Operation("ExecInspect", "GET /exec/{id}/json", "inspect", "container", ANY_NODE, reach=TARGET),

    Operation("ImageList", "GET /images/json", "list", "image", DAEMON, reach=FILTERED),
    Operation("ImageCreate", "POST /images/create", "create", "image", DAEMON, STREAM, reach=FILTERED),
    Operation("ImageInspect", "GET /images/{name:path}/json", "inspect", "image", DAEMON, reach=FILTERED),
    Operation("ImageAttestations", "GET /images/{name:path}/attestations", "inspect", "image", DAEMON, reach=FILTERED),
    Operation("ImageHistory", "GET /images/{name:path}/history", "inspect", "image", DAEMON, reach=FILTERED),
    Operation("ImagePush", "POST /images/{name:path}/push", "export", "image", DAEMON, STREAM, reach=FILTERED),
    Operation("ImageTag", "POST /images/{name:path}/tag", "create", "image", DAEMON, reach=FILTERED),
    Operation("ImageDelete", "DELETE /images/{name:path}", "delete", "image", DAEMON, reach=FILTERED),
    Operation("ImageSearch", "GET /images/search", "inspect", "registry", DAEMON, reach=SHARED),
    Operation("ImagePrune", "POST /images/prune", "delete", "image", DAEMON, reach=FILTERED),
    Operation("ImageCommit", "POST /commit", "create", "image", DAEMON, reach=FILTERED),
    Operation("ImageGet", "GET /images/{name:path}/get", "export", "image", DAEMON, STREAM, reach=FILTERED),
    Operation("ImageGetAll", "GET /images/get", "export", "image", DAEMON, STREAM, reach=FILTERED),
    Operation("ImageLoad", "POST /images/load", "create", "image", DAEMON, STREAM, reach=FILTERED),

    Operation("SystemAuth", "POST /auth", "inspect", "registry", DAEMON, reach=SHARED),
    Operation("DistributionInspect", "GET /distribution/{name:path}/json", "inspect", "registry", DAEMON, reach=SHARED),

    Operation("ImageBuild", "POST /build", "create", "build", DAEMON, STREAM, reach=FILTERED),
    Operation("BuildPrune", "POST /build/prune", "delete", "build", DAEMON, reach=FILTERED),
    Operation("Session", "POST /session", "create", "build", DAEMON, HIJACK, reach=SHARED),
    Operation("BuildCancel", "POST /build/cancel", "control", "build", DAEMON, reach=FILTERED),
    Operation("Grpc", "POST /grpc", "inspect", "build", DAEMON, HIJACK, reach=SHARED),

    Operation("VolumeList", "GET /volumes", "list", "volume", DAEMON | MANAGER_LOCAL, reach=FILTERED),
    Operation("VolumeCreate", "POST /volumes/create", "create", "volume", DAEMON | LEADER, reach=FILTERED, since=_CLUSTER_VOLUMES),
    Operation("VolumeInspect", "GET /volumes/{name:path}", "inspect", "volume", DAEMON | MANAGER_LOCAL, reach=FILTERED),
    Operation("VolumeUpdate", "PUT /volumes/{name:path}", "update", "volume", DAEMON | LEADER, since=_CLUSTER_VOLUMES),
    Operation("VolumeDelete", "DELETE /volumes/{name:path}", "delete", "volume", DAEMON | LEADER, reach=FILTERED, since=_CLUSTER_VOLUMES),
    Operation("VolumePrune", "POST /volumes/prune", "delete", "volume", DAEMON, reach=FILTERED),

    Operation("NetworkList", "GET /networks", "list", "network", DAEMON | MANAGER, reach=FILTERED),
    Operation("NetworkInspect", "GET /networks/{id:path}", "inspect", "network", DAEMON | MANAGER, reach=FILTERED),
    Operation("NetworkDelete", "DELETE /networks/{id:path}", "delete", "network", DAEMON | LEADER, reach=FILTERED),
    Operation("NetworkCreate", "POST /networks/create", "create", "network", DAEMON | LEADER, reach=FILTERED),
    Operation("NetworkConnect", "POST /networks/{id:path}/connect", "update", "network", DAEMON, reach=FILTERED),
    Operation("NetworkDisconnect", "POST /networks/{id:path}/disconnect", "update", "network", DAEMON, reach=FILTERED),
    Operation("NetworkPrune", "POST /networks/prune", "delete", "network", DAEMON, reach=FILTERED),

    Operation("PluginList", "GET /plugins", "list", "plugin", DAEMON),
    Operation("GetPluginPrivileges", "GET /plugins/privileges", "inspect", "plugin", DAEMON),
    Operation("PluginPull", "POST /plugins/pull", "create", "plugin", DAEMON, STREAM),
    Operation("PluginInspect", "GET /plugins/{name:path}/json", "inspect", "plugin", DAEMON),
    Operation("PluginDelete", "DELETE /plugins/{name:path}", "delete", "plugin", DAEMON),
    Operation("PluginEnable", "POST /plugins/{name:path}/enable", "control", "plugin", DAEMON),
    Operation("PluginDisable", "POST /plugins/{name:path}/disable", "control", "plugin", DAEMON),
    Operation("PluginUpgrade", "POST /plugins/{name:path}/upgrade", "update", "plugin", DAEMON, STREAM),
    Operation("PluginCreate", "POST /plugins/create", "create", "plugin", DAEMON, STREAM),
    Operation("PluginPush", "POST /plugins/{name:path}/push", "export", "plugin", DAEMON, STREAM),
    Operation("PluginSet", "POST /plugins/{name:path}/set", "update", "plugin", DAEMON),

    Operation("SwarmInspect", "GET /swarm", "inspect", "cluster", MANAGER, reach=SHARED),
    Operation("SwarmInit", "POST /swarm/init", "create", "cluster", DAEMON),
    Operation("SwarmJoin", "POST /swarm/join", "update", "cluster", DAEMON),
    Operation("SwarmLeave", "POST /swarm/leave", "update", "cluster", DAEMON | MANAGER_LOCAL),
    Operation("SwarmUpdate", "POST /swarm/update", "update", "cluster", LEADER),
    Operation("SwarmUnlockkey", "GET /swarm/unlockkey", "reveal", "cluster", MANAGER),
    Operation("SwarmUnlock", "POST /swarm/unlock", "control", "cluster", DAEMON | MANAGER_LOCAL),

    Operation("NodeList", "GET /nodes", "list", "node", MANAGER, reach=SHARED),
    Operation("NodeInspect", "GET /nodes/{id}", "inspect", "node", MANAGER, reach=FILTERED),
    Operation("NodeDelete", "DELETE /nodes/{id}", "delete", "node", LEADER),
    Operation("NodeUpdate", "POST /nodes/{id}/update", "update", "node", LEADER),

    Operation("ServiceList", "GET /services", "list", "service", MANAGER, reach=FILTERED),
    Operation("ServiceCreate", "POST /services/create", "create", "service", LEADER, reach=FILTERED),
    Operation("ServiceInspect", "GET /services/{id}", "inspect", "service", MANAGER, reach=TARGET),
    Operation("ServiceDelete", "DELETE /services/{id}", "delete", "service", LEADER, reach=TARGET),
    # Admission requires `update`, unless the update only scales or restarts the service.
    Operation("ServiceUpdate", "POST /services/{id}/update", "control", "service", LEADER, reach=TARGET),
    Operation("ServiceLogs", "GET /services/{id}/logs", "logs", "service", MANAGER, STREAM, reach=TARGET),

    Operation("TaskList", "GET /tasks", "list", "task", MANAGER, reach=FILTERED),
    Operation("TaskInspect", "GET /tasks/{id}", "inspect", "task", MANAGER, reach=TARGET),
    Operation("TaskLogs", "GET /tasks/{id}/logs", "logs", "task", MANAGER, STREAM, reach=TARGET),

    Operation("SecretList", "GET /secrets", "list", "secret", MANAGER, reach=FILTERED),
    Operation("SecretCreate", "POST /secrets/create", "create", "secret", LEADER, reach=FILTERED),
    Operation("SecretInspect", "GET /secrets/{id}", "inspect", "secret", MANAGER, reach=TARGET),
    Operation("SecretDelete", "DELETE /secrets/{id}", "delete", "secret", LEADER, reach=TARGET),
    Operation("SecretUpdate", "POST /secrets/{id}/update", "update", "secret", LEADER, reach=TARGET),

    Operation("ConfigList", "GET /configs", "list", "config", MANAGER, reach=FILTERED),
    Operation("ConfigCreate", "POST /configs/create", "create", "config", LEADER, reach=FILTERED),
    Operation("ConfigInspect", "GET /configs/{id}", "inspect", "config", MANAGER, reach=TARGET),
    Operation("ConfigDelete", "DELETE /configs/{id}", "delete", "config", LEADER, reach=TARGET),
    Operation("ConfigUpdate", "POST /configs/{id}/update", "update", "config", LEADER, reach=TARGET),
)
"""Docker's Engine API. Its reference omits `BuildCancel` and `Grpc`."""

BUILDKIT_OPERATIONS: Final = (
    Operation("ControlListWorkers", "POST /moby.buildkit.v1.Control/ListWorkers", "inspect", "build", BUILDKIT, reach=FILTERED),
    Operation("ControlInfo", "POST /moby.buildkit.v1.Control/Info", "inspect", "build", BUILDKIT, reach=FILTERED),
    Operation("ControlSolve", "POST /moby.buildkit.v1.Control/Solve", "create", "build", BUILDKIT, reach=FILTERED),
    Operation("ControlStatus", "POST /moby.buildkit.v1.Control/Status", "logs", "build", BUILDKIT, STREAM, reach=FILTERED),
    Operation("ControlSession", "POST /moby.buildkit.v1.Control/Session", "create", "build", BUILDKIT, STREAM, reach=SHARED),
    Operation("ControlDiskUsage", "POST /moby.buildkit.v1.Control/DiskUsage", "list", "build", BUILDKIT, reach=FILTERED),
    Operation("ControlPrune", "POST /moby.buildkit.v1.Control/Prune", "delete", "build", BUILDKIT, STREAM, reach=FILTERED),
    Operation("ControlListenBuildHistory", "POST /moby.buildkit.v1.Control/ListenBuildHistory", "watch", "build", BUILDKIT, STREAM, reach=FILTERED),
    Operation("ControlUpdateBuildHistory", "POST /moby.buildkit.v1.Control/UpdateBuildHistory", "delete", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgePing", "POST /moby.buildkit.v1.frontend.LLBBridge/Ping", "create", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgeSolve", "POST /moby.buildkit.v1.frontend.LLBBridge/Solve", "create", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgeEvaluate", "POST /moby.buildkit.v1.frontend.LLBBridge/Evaluate", "create", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgeReadFile", "POST /moby.buildkit.v1.frontend.LLBBridge/ReadFile", "export", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgeStatFile", "POST /moby.buildkit.v1.frontend.LLBBridge/StatFile", "export", "build", BUILDKIT, reach=FILTERED),
    Operation("BridgeReturn", "POST /moby.buildkit.v1.frontend.LLBBridge/Return", "create", "build", BUILDKIT, reach=FILTERED),

    Operation("ContentInfo", "POST /containerd.services.content.v1.Content/Info", "inspect", "build", BUILDKIT | BUILD_CLIENT, reach=FILTERED),
    Operation("ContentRead", "POST /containerd.services.content.v1.Content/Read", "export", "build", BUILDKIT | BUILD_CLIENT, STREAM, reach=FILTERED),
    Operation("ContentWrite", "POST /containerd.services.content.v1.Content/Write", "export", "build", BUILD_CLIENT, STREAM, reach=SHARED),
    Operation("ContentAbort", "POST /containerd.services.content.v1.Content/Abort", "control", "build", BUILD_CLIENT, reach=SHARED),

    Operation("FileSyncDiffCopy", "POST /moby.filesync.v1.FileSync/DiffCopy", "create", "build", BUILD_CLIENT, STREAM, reach=SHARED),
    Operation("FileSendDiffCopy", "POST /moby.filesync.v1.FileSend/DiffCopy", "export", "build", BUILD_CLIENT, STREAM, reach=SHARED),
    Operation("UploadPull", "POST /moby.upload.v1.Upload/Pull", "create", "build", BUILD_CLIENT, STREAM, reach=SHARED),
    Operation("AuthCredentials", "POST /moby.filesync.v1.Auth/Credentials", "reveal", "build", BUILD_CLIENT, reach=SHARED),
    Operation("AuthFetchToken", "POST /moby.filesync.v1.Auth/FetchToken", "reveal", "build", BUILD_CLIENT, reach=SHARED),
    Operation("AuthGetTokenAuthority", "POST /moby.filesync.v1.Auth/GetTokenAuthority", "inspect", "build", BUILD_CLIENT, reach=SHARED),
    Operation("AuthVerifyTokenAuthority", "POST /moby.filesync.v1.Auth/VerifyTokenAuthority", "inspect", "build", BUILD_CLIENT, reach=SHARED),
    Operation("SecretsGetSecret", "POST /moby.buildkit.secrets.v1.Secrets/GetSecret", "reveal", "build", BUILD_CLIENT, reach=SHARED),
    Operation("SshCheckAgent", "POST /moby.sshforward.v1.SSH/CheckAgent", "inspect", "build", BUILD_CLIENT, reach=SHARED),
    Operation("SshForwardAgent", "POST /moby.sshforward.v1.SSH/ForwardAgent", "reveal", "build", BUILD_CLIENT, STREAM, reach=SHARED),
)
"""The gRPC calls inside `POST /grpc` and `POST /session`, except a session's health checks."""
# fmt: on

OPERATIONS: Final = (*SKEP_OPERATIONS, *DOCKER_OPERATIONS, *BUILDKIT_OPERATIONS)

_INDEX: Final = RouteIndex[Operation]()
for _operation in OPERATIONS:
    _INDEX.add(_operation.method, _operation.path, _operation)


@lru_cache(maxsize=64)  # each middleware looks up the same request
def find_operation(method: str, path: str) -> tuple[Operation, str] | None:
    """Return a request's operation and target, or None. `path` has no API version."""
    match = _INDEX.find(method, path)
    if match is None:
        return None
    operation, parameters = match
    return operation, next(iter(parameters.values()), "")
