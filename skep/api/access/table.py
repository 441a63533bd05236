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
_BUILDS: Final = MinRelease("0.4.0", "builds in a deploy")
_RUNS: Final = MinRelease("0.4.0", "one-off tasks and runs of jobs")
_IMAGE_PRUNES: Final = MinRelease("0.4.0", "prunes of all nodes' images")
_VOLUME_OPERATIONS: Final = MinRelease("0.4.0", "moves, backups and restores of volumes")
_VOLUME_PRUNES: Final = MinRelease("0.4.0", "prunes of kept copies")
_DATA_OWNERS: Final = MinRelease("0.5.0", "removals of volumes and changes of snapshots")
_PREVIEWS: Final = MinRelease("0.5.0", "removals of previews")
_REVOCATIONS: Final = MinRelease("0.5.0", "revocations of secrets")
_SEALING: Final = MinRelease("0.5.0", "sealed secrets")
_SINGLE_VARIABLES: Final = MinRelease("0.5.0", "rotations of one variable")
_PROMOTIONS: Final = MinRelease("0.5.0", "promotions of releases")
_HISTORIES: Final = MinRelease("0.6.0", "removals of a stack's history")
_KEPT_LOGS: Final = MinRelease("0.4.0", "deletions of kept logs")
_WIREGUARD: Final = MinRelease("0.4.0", "WireGuard settings")
_TLS_PORTS: Final = MinRelease("0.4.0", "new CAs for the TLS port")
_ADOPTED_VOLUMES: Final = MinRelease("0.4.0", "adopted volumes")

# fmt: off
SKEP_OPERATIONS: Final = (
    Operation("HealthLive", "GET /health/live", "inspect", "system", HEALTH_PORT, level=PUBLIC),
    Operation("HealthReady", "GET /health/ready", "inspect", "system", HEALTH_PORT, level=PUBLIC),
    Operation("Metrics", "GET /metrics", "inspect", "system", HEALTH_PORT | METRICS_PORT, level=PUBLIC),
    Operation("OpenApi", "GET /openapi.json", "inspect", "system", DAEMON | MANAGER_LOCAL, level=SELF),

    Operation("ClusterOverview", "GET /cluster/overview", "inspect", "cluster", LEADER_IF_REACHABLE, level=FILTERED),
    Operation("ClusterStatus", "GET /cluster/status", "inspect", "cluster", MANAGER_LOCAL, level=SHARED),
    Operation("CompatibilityInspect", "GET /cluster/compatibility", "inspect", "cluster", MANAGER_LOCAL, level=SELF),
    Operation("CompatibilityUpdate", "POST /cluster/compatibility", "update", "cluster", LEADER, since=COMPATIBILITY_ROUTES),
    Operation("NodeCompatibilityInspect", "GET /skep/compatibility", "inspect", "system", DAEMON, level=SELF),
    Operation("NodeCompatibilityUpdate", "POST /skep/compatibility", "update", "cluster", DAEMON),
    Operation("ClusterEvents", "GET /cluster/events", "watch", "cluster", MANAGER_LOCAL, STREAM),
    Operation("ClusterEventStream", "GET /cluster/event-stream", "watch", "cluster", MANAGER, STREAM, level=FILTERED),
    Operation("ContainerEventBatches", "GET /skep/events", "watch", "system", EVERY_NODE, STREAM, level=FILTERED),
    Operation("ClusterBackup", "GET /cluster/backup", "reveal", "cluster", MANAGER_LOCAL, STREAM),
    Operation("ClusterRestore", "POST /cluster/restore", "create", "cluster", DAEMON),
    Operation("ClusterRepositoryRestore", "POST /cluster/restore-repository", "create", "cluster", DAEMON, STREAM),
    Operation("ClusterRepositoryBackup", "POST /cluster/backups", "reveal", "cluster", LEADER, since=_VOLUME_OPERATIONS),
    Operation("FormerNodesReplace", "POST /cluster/former-nodes/replace", "update", "cluster", LEADER, since=_VOLUME_OPERATIONS),

    Operation("WireGuardInspect", "GET /cluster/wireguard", "inspect", "cluster", LEADER, level=CLUSTER),
    Operation("WireGuardEnable", "POST /cluster/wireguard/enable", "update", "cluster", LEADER, since=_WIREGUARD),
    Operation("WireGuardDisable", "POST /cluster/wireguard/disable", "update", "cluster", LEADER, since=_WIREGUARD),
    Operation("WireGuardRotate", "POST /cluster/wireguard/rotate", "update", "cluster", LEADER, since=_WIREGUARD),
    Operation("NodeWireGuardInspect", "GET /skep/wireguard", "inspect", "node", EVERY_NODE, level=CLUSTER),

    Operation("TlsInspect", "GET /cluster/tls", "inspect", "cluster", LEADER, level=FILTERED),
    Operation("TlsRotate", "POST /cluster/tls/rotate", "update", "cluster", LEADER, since=_TLS_PORTS),
    Operation("TlsCaInspect", "GET /skep/tls/ca", "inspect", "system", DAEMON, level=PUBLIC),
    Operation("SigningKeyList", "GET /cluster/identity/keys", "inspect", "cluster", LEADER),
    Operation("SigningKeyRotate", "POST /cluster/identity/rotate", "update", "cluster", LEADER, since=IDENTITY_ROUTES),
    Operation("JsonWebKeySet", "GET /.well-known/jwks.json", "inspect", "system", HEALTH_PORT | METRICS_PORT, level=PUBLIC),
    Operation("OpenIdConfiguration", "GET /.well-known/openid-configuration", "inspect", "system", HEALTH_PORT | METRICS_PORT, level=PUBLIC),

    Operation("ClusterSummary", "GET /cluster/summary", "inspect", "cluster", LEADER_IF_REACHABLE, level=FILTERED),
    Operation("StackSummaryList", "GET /cluster/summary/stacks", "list", "stack", MANAGER, level=FILTERED),
    Operation("ServiceSummaryList", "GET /cluster/summary/services", "list", "service", MANAGER, level=FILTERED),
    Operation("TaskSummaryList", "GET /cluster/summary/tasks", "list", "task", MANAGER, level=FILTERED),
    Operation("NodeSummaryList", "GET /cluster/summary/nodes", "list", "node", MANAGER, level=FILTERED),
    Operation("SecretSummaryList", "GET /cluster/summary/secrets", "list", "secret", MANAGER, level=FILTERED),

    Operation("NodeStatsList", "GET /cluster/stats/nodes", "list", "node", LEADER, level=FILTERED),
    Operation("ServiceStatsList", "GET /cluster/stats/services", "list", "service", LEADER, level=FILTERED),
    Operation("TaskStatsList", "GET /cluster/stats/tasks", "list", "task", LEADER, level=FILTERED),
    Operation("UsageMetrics", "GET /cluster/stats/metrics", "inspect", "cluster", LEADER, level=FILTERED),

    Operation("GatewayStatus", "GET /cluster/gateway", "inspect", "cluster", LEADER_IF_REACHABLE, level=FILTERED),
    Operation("GatewayLogs", "GET /cluster/gateway/logs", "logs", "service", MANAGER, STREAM, level=FILTERED),
    Operation("NodeGatewayLogs", "GET /skep/gateway/logs", "logs", "service", EVERY_NODE, level=CLUSTER),
    Operation("TraefikConfiguration", "GET /cluster/traefik", "list", "service", MANAGER, level=FILTERED),
    Operation("TraefikProvider", "GET /traefik", "list", "service", METRICS_PORT, level=PUBLIC),
    Operation("NodeHealthInspect", "GET /skep/health", "inspect", "node", DAEMON, level=CLUSTER),
    Operation("NodeDiagnostics", "GET /skep/diagnostics", "export", "node", EVERY_NODE),
    Operation("ClusterDiagnostics", "GET /cluster/diagnostics", "export", "cluster", MANAGER_LOCAL, STREAM),
    Operation("NetworkDifferences", "GET /skep/networks/differences", "inspect", "network", DAEMON, level=CLUSTER),

    Operation("NodeDrain", "POST /nodes/{id}/drain", "update", "node", LEADER, since=_DRAINS),
    Operation("NodeDrainInspect", "GET /nodes/{id}/drain", "inspect", "node", MANAGER, level=CLUSTER),
    Operation("NodeDrainPlan", "GET /nodes/{id}/drain/plan", "inspect", "node", MANAGER, level=CLUSTER),
    Operation("ContainerPortForward", "POST /containers/{id:path}/port-forward", "exec", "container", ANY_NODE, HIJACK, level=TARGET),

    Operation("ServiceLogLines", "GET /services/{id}/log-lines", "logs", "service", MANAGER, STREAM, level=TARGET),
    Operation("ServiceVolumeList", "GET /services/{id}/volumes", "inspect", "service", MANAGER, level=TARGET),
    Operation("RevisionList", "GET /services/{id}/revisions", "inspect", "service", MANAGER, level=TARGET),
    Operation("ServiceDiff", "GET /services/{id}/diff", "inspect", "service", MANAGER, level=TARGET),
    Operation("RevisionRollbackPlan", "POST /services/{id}/revisions/{number}/plan", "update", "service", LEADER, level=TARGET, since=_ROLLBACK_PLANS),
    Operation("RevisionRollback", "POST /services/{id}/revisions/{number}", "update", "service", LEADER, level=TARGET, since=_REVISIONS),

    Operation("AccessPolicyInspect", "GET /cluster/access", "inspect", "access", MANAGER, level=CLUSTER),
    Operation("AccessPolicyApply", "POST /cluster/access", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("AccessPolicyDelete", "DELETE /cluster/access", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("ScopeList", "GET /cluster/access/scopes", "list", "stack", MANAGER, level=FILTERED),
    Operation("GrantList", "GET /cluster/access/grants", "list", "access", MANAGER, level=FILTERED),
    Operation("GrantCreate", "POST /cluster/access/grants/create", "create", "access", LEADER, level=FILTERED, since=_ACCESS_POLICIES),
    Operation("GrantDelete", "POST /cluster/access/grants/remove", "delete", "access", LEADER, level=FILTERED, since=_ACCESS_POLICIES),
    Operation("WhoAmI", "GET /access/whoami", "inspect", "access", DAEMON | MANAGER_LOCAL, level=SELF),
    Operation("CanI", "GET /access/can-i", "inspect", "access", DAEMON | MANAGER_LOCAL, level=SELF),

    Operation("Login", "POST /cluster/access/login", "create", "access", LEADER, level=PUBLIC, since=_ACCESS_POLICIES),
    Operation("LoginProviderList", "GET /cluster/access/login/providers", "list", "access", MANAGER, level=PUBLIC),
    Operation("IdTokenLogin", "POST /cluster/access/login/oidc", "create", "access", LEADER, level=PUBLIC, since=_ACCESS_POLICIES),
    Operation("SessionLogin", "POST /cluster/access/login/session", "create", "access", LEADER, level=PUBLIC, since=_ACCESS_POLICIES),
    Operation("IdTokenSessionLogin", "POST /cluster/access/login/oidc/session", "create", "access", LEADER, level=PUBLIC, since=_ACCESS_POLICIES),
    Operation("Logout", "POST /cluster/access/logout", "delete", "access", LEADER, level=SELF, since=_ACCESS_POLICIES),
    Operation("UserList", "GET /cluster/access/users", "list", "access", MANAGER),
    Operation("UserCreate", "POST /cluster/access/users", "create", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserUpdate", "POST /cluster/access/users/{name:path}/update", "update", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserRevoke", "POST /cluster/access/users/{name:path}/revoke", "delete", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("UserDelete", "DELETE /cluster/access/users/{name:path}", "delete", "access", LEADER, since=_ACCESS_POLICIES),
    Operation("TokenCreate", "POST /cluster/access/tokens", "create", "access", LEADER, level=SELF, since=_ACCESS_POLICIES),
    Operation("CredentialList", "GET /cluster/access/credentials", "list", "access", MANAGER, level=SELF),
    Operation("CredentialDelete", "DELETE /cluster/access/credentials/{id}", "delete", "access", LEADER, level=SELF, since=_ACCESS_POLICIES),

    Operation("AuditSearch", "GET /cluster/audit", "list", "audit", MANAGER_LOCAL, level=FILTERED),
    Operation("LocalAuditSearch", "GET /skep/audit", "list", "audit", EVERY_NODE | MANAGER_LOCAL, level=CLUSTER),

    Operation("TrustPolicyInspect", "GET /cluster/trust", "inspect", "cluster", MANAGER, level=SHARED),
    Operation("TrustPolicyApply", "POST /cluster/trust", "update", "cluster", LEADER, since=_TRUST_POLICIES),
    Operation("TrustPolicyDelete", "DELETE /cluster/trust", "update", "cluster", LEADER, since=_TRUST_POLICIES),
    Operation("TrustVerdict", "GET /cluster/trust/verdict", "inspect", "registry", LEADER, level=SHARED),

    Operation("ClusterImageList", "GET /cluster/images", "list", "image", MANAGER, level=FILTERED),
    Operation("ClusterImagePrune", "POST /cluster/images/prune", "delete", "image", MANAGER, level=FILTERED, since=_IMAGE_PRUNES),
    Operation("VolumeStep", "POST /skep/volumes/step", "update", "volume", EVERY_NODE, STREAM),
    Operation("NodeImageList", "GET /skep/images", "list", "image", EVERY_NODE, level=FILTERED),
    Operation("NodeImagePromote", "POST /skep/images/promote", "export", "image", EVERY_NODE, level=FILTERED),
    Operation("NodeImagePrune", "POST /skep/images/prune", "delete", "image", EVERY_NODE, level=FILTERED),

    Operation("KeptLogList", "GET /cluster/kept-logs", "logs", "service", MANAGER, level=FILTERED),
    Operation("KeptLogLines", "GET /cluster/kept-logs/{name}/lines", "logs", "service", MANAGER, STREAM, level=FILTERED),
    Operation("KeptLogDelete", "DELETE /cluster/kept-logs", "delete", "service", MANAGER, level=FILTERED, since=_KEPT_LOGS),
    Operation("NodeKeptLogList", "GET /skep/kept-logs", "logs", "service", EVERY_NODE),
    Operation("NodeLastLines", "GET /skep/kept-logs/last-lines", "logs", "service", EVERY_NODE),
    Operation("NodeKeptLogDelete", "DELETE /skep/kept-logs", "delete", "service", EVERY_NODE),

    Operation("ClusterVolumeList", "GET /cluster/volumes", "list", "volume", MANAGER, level=FILTERED),
    Operation("ClusterVolumePrune", "POST /cluster/volumes/prune", "delete", "volume", MANAGER, level=FILTERED, since=_VOLUME_PRUNES),
    Operation("ClusterVolumeRemove", "POST /cluster/volumes/remove", "delete", "volume", LEADER, level=FILTERED, since=_DATA_OWNERS),
    Operation("NodeVolumeRemove", "POST /skep/volumes/remove", "delete", "volume", EVERY_NODE, level=FILTERED),
    Operation("NodeVolumeList", "GET /skep/volumes", "list", "volume", EVERY_NODE, level=FILTERED),
    Operation("NodeVolumePrune", "POST /skep/volumes/prune", "delete", "volume", EVERY_NODE, level=FILTERED),

    Operation("ClaimList", "GET /cluster/claims", "list", "claim", MANAGER, level=FILTERED),
    Operation("ClaimAdopt", "POST /cluster/claims/adopt", "update", "claim", LEADER, level=FILTERED, since=_ADOPTED_VOLUMES),
    Operation("ClaimMove", "POST /cluster/claims/{name}/move", "update", "claim", LEADER, level=TARGET, since=_CLAIMS),
    Operation("ClaimRelease", "DELETE /cluster/claims/{name}", "delete", "claim", LEADER, level=TARGET, since=_CLAIMS),

    Operation("VolumeMove", "POST /cluster/volume-moves", "update", "claim", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("VolumeTrial", "POST /cluster/volume-trials", "update", "claim", LEADER, level=FILTERED, since=MinRelease("0.5.0", "trial restores")),
    Operation("VolumeBackup", "POST /cluster/volume-backups", "update", "claim", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("RepositoryCheck", "POST /cluster/repositories/check", "update", "claim", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("RepositoryReset", "POST /cluster/repositories/reset", "update", "claim", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("VolumeSnapshotList", "GET /cluster/volume-snapshots", "list", "volume", LEADER, level=FILTERED),
    Operation("VolumeSnapshotHandOver", "POST /cluster/volume-snapshots/hand-over", "update", "volume", LEADER, since=_DATA_OWNERS),
    Operation("VolumeSnapshotForget", "POST /cluster/volume-snapshots/forget", "delete", "volume", LEADER, since=_DATA_OWNERS),
    Operation("VolumeRestore", "POST /cluster/volume-restores", "update", "volume", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("NodeRecover", "POST /cluster/recoveries", "update", "volume", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),
    Operation("VolumeOperationList", "GET /cluster/volume-operations", "list", "claim", LEADER, level=FILTERED),
    Operation("VolumeOperationInspect", "GET /cluster/volume-operations/{ref}", "list", "claim", LEADER, level=FILTERED),
    Operation("VolumeOperationCancel", "POST /cluster/volume-operations/{ref}/cancel", "update", "claim", LEADER, level=FILTERED, since=_VOLUME_OPERATIONS),

    Operation("OneOffCreate", "POST /services/{id}/one-off", "exec", "container", LEADER, level=TARGET, since=_RUNS),
    Operation("OneOffStart", "POST /tasks/{id}/start", "exec", "container", LEADER, level=TARGET, since=_RUNS),
    Operation("OneOffRenew", "POST /tasks/{id}/renew", "exec", "container", LEADER, level=TARGET, since=_RUNS),
    Operation("OneOffRemove", "POST /tasks/{id}/remove", "exec", "container", LEADER, level=TARGET, since=_RUNS),
    Operation("JobRunStart", "POST /services/{id}/job-run", "control", "service", LEADER, level=TARGET, since=_RUNS),
    Operation("JobRunInspect", "GET /services/{id}/job-run", "inspect", "service", MANAGER, level=TARGET),

    Operation("AutoscalerList", "GET /cluster/autoscalers", "list", "service", LEADER, level=FILTERED),
    Operation("AutoscalerInspect", "GET /services/{id}/autoscaler", "inspect", "service", LEADER, level=TARGET),

    Operation("RolloutList", "GET /cluster/rollouts", "list", "rollout", MANAGER_LOCAL, level=FILTERED),
    Operation("RolloutInspect", "GET /services/{id}/rollout", "inspect", "rollout", LEADER_IF_REACHABLE, level=TARGET),
    Operation("RolloutHistory", "GET /services/{id}/rollouts", "inspect", "rollout", LEADER_IF_REACHABLE, level=TARGET),
    Operation("RolloutSeries", "GET /services/{id}/rollout/series", "inspect", "rollout", LEADER, level=TARGET),
    Operation("RolloutControl", "POST /services/{id}/rollout/{verb}", "control", "rollout", LEADER, level=TARGET, since=_ROLLOUTS),

    Operation("StackList", "GET /stacks", "list", "stack", MANAGER, level=FILTERED),
    Operation("StackInspect", "GET /stacks/{name}", "inspect", "stack", MANAGER, level=TARGET),
    Operation("StackLogs", "GET /stacks/{name}/logs", "logs", "stack", MANAGER, STREAM, level=TARGET),
    Operation("StackHistory", "GET /stacks/{name}/revisions", "inspect", "stack", MANAGER, level=TARGET),
    Operation("StackHistoryDelete", "DELETE /stacks/{name}/revisions", "delete", "stack", LEADER, level=TARGET, since=_HISTORIES),
    Operation("StackSettings", "GET /stacks/{name}/settings", "inspect", "stack", LEADER, level=TARGET),
    Operation("StackErrors", "GET /stacks/{name}/errors", "inspect", "stack", LEADER, level=TARGET),
    Operation("StackDiff", "GET /stacks/{name}/diff", "inspect", "stack", MANAGER, level=TARGET),
    # A plan reveals whether a secret matches the data sent, so it needs the same right as a deploy.
    Operation("StackPlan", "POST /stacks/{name}/plan", "update", "stack", LEADER, level=TARGET, since=_STACKS),
    Operation("StackBuildPlan", "POST /stacks/{name}/builds/plan", "update", "stack", LEADER, level=TARGET, since=_BUILDS),
    Operation("StackRelease", "GET /stacks/{name}/release", "inspect", "stack", LEADER, level=TARGET),
    Operation("StackImagePromote", "POST /stacks/{name}/images/promote", "update", "stack", LEADER, level=TARGET, since=_PROMOTIONS),
    Operation("StackBuild", "POST /skep/build", "create", "build", ANY_NODE, HIJACK, level=FILTERED),
    Operation("StackDeploy", "POST /stacks/{name}/deploy", "update", "stack", LEADER, level=TARGET, since=_STACKS),
    Operation("PreviewDelete", "DELETE /stacks/{name}/preview", "delete", "stack", LEADER, level=TARGET, since=_PREVIEWS),
    Operation("PreviewRemoval", "GET /stacks/{name}/removal", "inspect", "stack", MANAGER, level=TARGET),
    Operation("StackRollbackPlan", "POST /stacks/{name}/rollback/plan", "update", "stack", LEADER, level=TARGET, since=_ROLLBACK_PLANS),
    Operation("StackRollback", "POST /stacks/{name}/rollback", "update", "stack", LEADER, level=TARGET, since=_STACKS),

    Operation("StackSeal", "POST /stacks/{name}/seal", "update", "stack", LEADER, level=TARGET, since=_SEALING),
    Operation("StackReseal", "POST /stacks/{name}/reseal", "update", "stack", LEADER, level=TARGET, since=_SEALING),
    Operation("SealingKeyList", "GET /cluster/sealing-keys", "inspect", "cluster", MANAGER),
    Operation("SealingKeyRotate", "POST /cluster/sealing-keys/rotate", "update", "cluster", LEADER, since=_SEALING),
    Operation("SealingKeyRetire", "POST /cluster/sealing-keys/{id}/retire", "update", "cluster", LEADER, since=_SEALING),

    Operation("SecretRotate", "POST /secrets/{id}/rotate", "update", "secret", LEADER, level=TARGET, since=_VERSIONS),
    Operation("SecretPlan", "POST /secrets/{id}/plan", "update", "secret", LEADER, level=TARGET, since=_VERSION_ROLLBACKS),
    Operation("SecretRollback", "POST /secrets/{id}/rollback", "update", "secret", LEADER, level=TARGET, since=_VERSION_ROLLBACKS),
    Operation("SecretVariableRotate", "POST /secrets/{id}/variables/{variable}/rotate", "update", "secret", LEADER, level=TARGET, since=_SINGLE_VARIABLES),
    Operation("SecretVariablePlan", "POST /secrets/{id}/variables/{variable}/plan", "update", "secret", LEADER, level=TARGET, since=_SINGLE_VARIABLES),
    Operation("SecretRevoke", "POST /secrets/{id}/revoke", "delete", "secret", LEADER, level=TARGET, accepts_removed=True, since=_REVOCATIONS),
    Operation("SecretRotation", "GET /secrets/{id}/rotation", "inspect", "secret", MANAGER, level=TARGET),
    Operation("SecretErrors", "GET /secrets/{id}/errors", "inspect", "secret", LEADER, level=TARGET),
    Operation("SecretVersions", "GET /secrets/{id}/versions", "inspect", "secret", MANAGER, level=TARGET, accepts_removed=True),
    Operation("SecretUsage", "GET /secrets/{id}/usage", "inspect", "secret", MANAGER, level=TARGET, accepts_removed=True),
    Operation("SecretUsageList", "GET /cluster/secrets/usage", "list", "secret", MANAGER, level=FILTERED),
    Operation("ConfigRotate", "POST /configs/{id}/rotate", "update", "config", LEADER, level=TARGET, since=_VERSIONS),
    Operation("ConfigPlan", "POST /configs/{id}/plan", "update", "config", LEADER, level=TARGET, since=_VERSION_ROLLBACKS),
    Operation("ConfigRollback", "POST /configs/{id}/rollback", "update", "config", LEADER, level=TARGET, since=_VERSION_ROLLBACKS),
    Operation("ConfigRotation", "GET /configs/{id}/rotation", "inspect", "config", MANAGER, level=TARGET),
    Operation("ConfigErrors", "GET /configs/{id}/errors", "inspect", "config", LEADER, level=TARGET),
    Operation("ConfigVersions", "GET /configs/{id}/versions", "inspect", "config", MANAGER, level=TARGET, accepts_removed=True),
    Operation("ConfigUsage", "GET /configs/{id}/usage", "inspect", "config", MANAGER, level=TARGET, accepts_removed=True),
    Operation("ConfigUsageList", "GET /cluster/configs/usage", "list", "config", MANAGER, level=FILTERED),
)
"""Skep's additions to the API, which its OpenAPI document describes."""

DOCKER_OPERATIONS: Final = (
    Operation("SystemInfo", "GET /info", "inspect", "system", DAEMON | STANDALONE | MANAGER_LOCAL, level=SHARED),
    Operation("SystemVersion", "GET /version", "inspect", "system", DAEMON | STANDALONE, level=SELF),
    Operation("SystemPing", "GET /_ping", "inspect", "system", DAEMON | STANDALONE, level=PUBLIC),
    Operation("SystemPingHead", "HEAD /_ping", "inspect", "system", DAEMON | STANDALONE, level=PUBLIC),
    Operation("SystemEvents", "GET /events", "watch", "system", DAEMON, STREAM, level=FILTERED),
    Operation("SystemDataUsage", "GET /system/df", "inspect", "system", DAEMON, level=FILTERED),

    Operation("ContainerList", "GET /containers/json", "list", "container", DAEMON, level=FILTERED),
    Operation("ContainerCreate", "POST /containers/create", "create", "container", DAEMON, level=FILTERED),
    Operation("ContainerInspect", "GET /containers/{id:path}/json", "inspect", "container", ANY_NODE, level=TARGET),
    Operation("ContainerTop", "GET /containers/{id:path}/top", "inspect", "container", ANY_NODE, level=TARGET),
    Operation("ContainerLogs", "GET /containers/{id:path}/logs", "logs", "container", ANY_NODE, STREAM, level=TARGET),
    Operation("ContainerChanges", "GET /containers/{id:path}/changes", "inspect", "container", DAEMON, level=TARGET),
    Operation("ContainerExport", "GET /containers/{id:path}/export", "export", "container", DAEMON, STREAM, level=TARGET),
    Operation("ContainerStats", "GET /containers/{id:path}/stats", "watch", "container", ANY_NODE, STREAM, level=TARGET),
    Operation("ContainerResize", "POST /containers/{id:path}/resize", "exec", "container", ANY_NODE, level=TARGET),
    Operation("ContainerStart", "POST /containers/{id:path}/start", "control", "container", DAEMON, level=TARGET),
    Operation("ContainerStop", "POST /containers/{id:path}/stop", "control", "container", DAEMON, level=TARGET),
    Operation("ContainerRestart", "POST /containers/{id:path}/restart", "control", "container", DAEMON, level=TARGET),
    Operation("ContainerKill", "POST /containers/{id:path}/kill", "control", "container", ANY_NODE, level=TARGET),
    Operation("ContainerUpdate", "POST /containers/{id:path}/update", "update", "container", DAEMON, level=TARGET),
    Operation("ContainerRename", "POST /containers/{id:path}/rename", "update", "container", DAEMON, level=TARGET),
    Operation("ContainerPause", "POST /containers/{id:path}/pause", "control", "container", DAEMON, level=TARGET),
    Operation("ContainerUnpause", "POST /containers/{id:path}/unpause", "control", "container", DAEMON, level=TARGET),
    Operation("ContainerAttach", "POST /containers/{id:path}/attach", "exec", "container", ANY_NODE, HIJACK, level=TARGET),
    Operation("ContainerAttachWebsocket", "GET /containers/{id:path}/attach/ws", "exec", "container", DAEMON, HIJACK, level=TARGET),
    Operation("ContainerWait", "POST /containers/{id:path}/wait", "watch", "container", ANY_NODE, STREAM, level=TARGET),
    Operation("ContainerDelete", "DELETE /containers/{id:path}", "delete", "container", DAEMON, level=TARGET),
    Operation("ContainerArchiveInfo", "HEAD /containers/{id:path}/archive", "export", "container", ANY_NODE, level=TARGET),
    Operation("ContainerArchive", "GET /containers/{id:path}/archive", "export", "container", ANY_NODE, STREAM, level=TARGET),
    Operation("PutContainerArchive", "PUT /containers/{id:path}/archive", "exec", "container", ANY_NODE, STREAM, level=TARGET),
    Operation("ContainerPrune", "POST /containers/prune", "delete", "container", DAEMON, level=FILTERED),
    Operation("ContainerExec", "POST /containers/{id:path}/exec", "exec", "container", ANY_NODE, level=TARGET),
    Operation("ExecStart", "POST /exec/{id}/start", "exec", "container", ANY_NODE, HIJACK, level=TARGET),
    Operation("ExecResize", "POST /exec/{id}/resize", "exec", "container", ANY_NODE, level=TARGET),
    Operation("ExecInspect", "GET /exec/{id}/json", "inspect", "container", ANY_NODE, level=TARGET),

    Operation("ImageList", "GET /images/json", "list", "image", DAEMON, level=FILTERED),
    Operation("ImageCreate", "POST /images/create", "create", "image", DAEMON, STREAM, level=FILTERED),
    Operation("ImageInspect", "GET /images/{name:path}/json", "inspect", "image", DAEMON, level=FILTERED),
    Operation("ImageAttestations", "GET /images/{name:path}/attestations", "inspect", "image", DAEMON, level=FILTERED),
    Operation("ImageHistory", "GET /images/{name:path}/history", "inspect", "image", DAEMON, level=FILTERED),
    Operation("ImagePush", "POST /images/{name:path}/push", "export", "image", DAEMON, STREAM, level=FILTERED),
    Operation("ImageTag", "POST /images/{name:path}/tag", "create", "image", DAEMON, level=FILTERED),
    Operation("ImageDelete", "DELETE /images/{name:path}", "delete", "image", DAEMON, level=FILTERED),
    Operation("ImageSearch", "GET /images/search", "inspect", "registry", DAEMON, level=SHARED),
    Operation("ImagePrune", "POST /images/prune", "delete", "image", DAEMON, level=FILTERED),
    Operation("ImageCommit", "POST /commit", "create", "image", DAEMON, level=FILTERED),
    Operation("ImageGet", "GET /images/{name:path}/get", "export", "image", DAEMON, STREAM, level=FILTERED),
    Operation("ImageGetAll", "GET /images/get", "export", "image", DAEMON, STREAM, level=FILTERED),
    Operation("ImageLoad", "POST /images/load", "create", "image", DAEMON, STREAM, level=FILTERED),

    Operation("SystemAuth", "POST /auth", "inspect", "registry", DAEMON, level=SHARED),
    Operation("DistributionInspect", "GET /distribution/{name:path}/json", "inspect", "registry", DAEMON, level=SHARED),

    Operation("ImageBuild", "POST /build", "create", "build", DAEMON, STREAM, level=FILTERED),
    Operation("BuildPrune", "POST /build/prune", "delete", "build", DAEMON, level=FILTERED),
    Operation("Session", "POST /session", "create", "build", DAEMON, HIJACK, level=SHARED),
    Operation("BuildCancel", "POST /build/cancel", "control", "build", DAEMON, level=FILTERED),
    Operation("Grpc", "POST /grpc", "inspect", "build", DAEMON, HIJACK, level=SHARED),

    Operation("VolumeList", "GET /volumes", "list", "volume", DAEMON | MANAGER_LOCAL, level=FILTERED),
    Operation("VolumeCreate", "POST /volumes/create", "create", "volume", DAEMON | LEADER, level=FILTERED, since=_CLUSTER_VOLUMES),
    Operation("VolumeInspect", "GET /volumes/{name:path}", "inspect", "volume", DAEMON | MANAGER_LOCAL, level=FILTERED),
    Operation("VolumeUpdate", "PUT /volumes/{name:path}", "update", "volume", DAEMON | LEADER, since=_CLUSTER_VOLUMES),
    Operation("VolumeDelete", "DELETE /volumes/{name:path}", "delete", "volume", DAEMON | LEADER, level=FILTERED, since=_CLUSTER_VOLUMES),
    Operation("VolumePrune", "POST /volumes/prune", "delete", "volume", DAEMON, level=FILTERED),

    Operation("NetworkList", "GET /networks", "list", "network", DAEMON | MANAGER, level=FILTERED),
    Operation("NetworkInspect", "GET /networks/{id:path}", "inspect", "network", DAEMON | MANAGER, level=FILTERED),
    Operation("NetworkDelete", "DELETE /networks/{id:path}", "delete", "network", DAEMON | LEADER, level=FILTERED),
    Operation("NetworkCreate", "POST /networks/create", "create", "network", DAEMON | LEADER, level=FILTERED),
    Operation("NetworkConnect", "POST /networks/{id:path}/connect", "update", "network", DAEMON, level=FILTERED),
    Operation("NetworkDisconnect", "POST /networks/{id:path}/disconnect", "update", "network", DAEMON, level=FILTERED),
    Operation("NetworkPrune", "POST /networks/prune", "delete", "network", DAEMON, level=FILTERED),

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

    Operation("SwarmInspect", "GET /swarm", "inspect", "cluster", MANAGER, level=SHARED),
    Operation("SwarmInit", "POST /swarm/init", "create", "cluster", DAEMON),
    Operation("SwarmJoin", "POST /swarm/join", "update", "cluster", DAEMON),
    Operation("SwarmLeave", "POST /swarm/leave", "update", "cluster", DAEMON | MANAGER_LOCAL),
    Operation("SwarmUpdate", "POST /swarm/update", "update", "cluster", LEADER),
    Operation("SwarmUnlockkey", "GET /swarm/unlockkey", "reveal", "cluster", MANAGER),
    Operation("SwarmUnlock", "POST /swarm/unlock", "control", "cluster", DAEMON | MANAGER_LOCAL),

    Operation("NodeList", "GET /nodes", "list", "node", MANAGER, level=SHARED),
    Operation("NodeInspect", "GET /nodes/{id}", "inspect", "node", MANAGER, level=FILTERED),
    Operation("NodeDelete", "DELETE /nodes/{id}", "delete", "node", LEADER),
    Operation("NodeUpdate", "POST /nodes/{id}/update", "update", "node", LEADER),

    Operation("ServiceList", "GET /services", "list", "service", MANAGER, level=FILTERED),
    Operation("ServiceCreate", "POST /services/create", "create", "service", LEADER, level=FILTERED),
    Operation("ServiceInspect", "GET /services/{id}", "inspect", "service", MANAGER, level=TARGET),
    Operation("ServiceDelete", "DELETE /services/{id}", "delete", "service", LEADER, level=TARGET),
    # Admission requires `update`, unless the update only scales or restarts the service.
    Operation("ServiceUpdate", "POST /services/{id}/update", "control", "service", LEADER, level=TARGET),
    Operation("ServiceLogs", "GET /services/{id}/logs", "logs", "service", MANAGER, STREAM, level=TARGET),

    Operation("TaskList", "GET /tasks", "list", "task", MANAGER, level=FILTERED),
    Operation("TaskInspect", "GET /tasks/{id}", "inspect", "task", MANAGER, level=TARGET),
    Operation("TaskLogs", "GET /tasks/{id}/logs", "logs", "task", MANAGER, STREAM, level=TARGET),

    Operation("SecretList", "GET /secrets", "list", "secret", MANAGER, level=FILTERED),
    Operation("SecretCreate", "POST /secrets/create", "create", "secret", LEADER, level=FILTERED),
    Operation("SecretInspect", "GET /secrets/{id}", "inspect", "secret", MANAGER, level=TARGET),
    Operation("SecretDelete", "DELETE /secrets/{id}", "delete", "secret", LEADER, level=TARGET),
    Operation("SecretUpdate", "POST /secrets/{id}/update", "update", "secret", LEADER, level=TARGET),

    Operation("ConfigList", "GET /configs", "list", "config", MANAGER, level=FILTERED),
    Operation("ConfigCreate", "POST /configs/create", "create", "config", LEADER, level=FILTERED),
    Operation("ConfigInspect", "GET /configs/{id}", "inspect", "config", MANAGER, level=TARGET),
    Operation("ConfigDelete", "DELETE /configs/{id}", "delete", "config", LEADER, level=TARGET),
    Operation("ConfigUpdate", "POST /configs/{id}/update", "update", "config", LEADER, level=TARGET),
)
"""Docker's Engine API. Its reference omits `BuildCancel` and `Grpc`."""

BUILDKIT_OPERATIONS: Final = (
    Operation("ControlListWorkers", "POST /moby.buildkit.v1.Control/ListWorkers", "inspect", "build", BUILDKIT, level=FILTERED),
    Operation("ControlInfo", "POST /moby.buildkit.v1.Control/Info", "inspect", "build", BUILDKIT, level=FILTERED),
    Operation("ControlSolve", "POST /moby.buildkit.v1.Control/Solve", "create", "build", BUILDKIT, level=FILTERED),
    Operation("ControlStatus", "POST /moby.buildkit.v1.Control/Status", "logs", "build", BUILDKIT, STREAM, level=FILTERED),
    Operation("ControlSession", "POST /moby.buildkit.v1.Control/Session", "create", "build", BUILDKIT, STREAM, level=SHARED),
    Operation("ControlDiskUsage", "POST /moby.buildkit.v1.Control/DiskUsage", "list", "build", BUILDKIT, level=FILTERED),
    Operation("ControlPrune", "POST /moby.buildkit.v1.Control/Prune", "delete", "build", BUILDKIT, STREAM, level=FILTERED),
    Operation("ControlListenBuildHistory", "POST /moby.buildkit.v1.Control/ListenBuildHistory", "watch", "build", BUILDKIT, STREAM, level=FILTERED),
    Operation("ControlUpdateBuildHistory", "POST /moby.buildkit.v1.Control/UpdateBuildHistory", "delete", "build", BUILDKIT, level=FILTERED),
    Operation("BridgePing", "POST /moby.buildkit.v1.frontend.LLBBridge/Ping", "create", "build", BUILDKIT, level=FILTERED),
    Operation("BridgeSolve", "POST /moby.buildkit.v1.frontend.LLBBridge/Solve", "create", "build", BUILDKIT, level=FILTERED),
    Operation("BridgeEvaluate", "POST /moby.buildkit.v1.frontend.LLBBridge/Evaluate", "create", "build", BUILDKIT, level=FILTERED),
    Operation("BridgeReadFile", "POST /moby.buildkit.v1.frontend.LLBBridge/ReadFile", "export", "build", BUILDKIT, level=FILTERED),
    Operation("BridgeStatFile", "POST /moby.buildkit.v1.frontend.LLBBridge/StatFile", "export", "build", BUILDKIT, level=FILTERED),
    Operation("BridgeReturn", "POST /moby.buildkit.v1.frontend.LLBBridge/Return", "create", "build", BUILDKIT, level=FILTERED),

    Operation("ContentInfo", "POST /containerd.services.content.v1.Content/Info", "inspect", "build", BUILDKIT | BUILD_CLIENT, level=FILTERED),
    Operation("ContentRead", "POST /containerd.services.content.v1.Content/Read", "export", "build", BUILDKIT | BUILD_CLIENT, STREAM, level=FILTERED),
    Operation("ContentWrite", "POST /containerd.services.content.v1.Content/Write", "export", "build", BUILD_CLIENT, STREAM, level=SHARED),
    Operation("ContentAbort", "POST /containerd.services.content.v1.Content/Abort", "control", "build", BUILD_CLIENT, level=SHARED),

    Operation("FileSyncDiffCopy", "POST /moby.filesync.v1.FileSync/DiffCopy", "create", "build", BUILD_CLIENT, STREAM, level=SHARED),
    Operation("FileSendDiffCopy", "POST /moby.filesync.v1.FileSend/DiffCopy", "export", "build", BUILD_CLIENT, STREAM, level=SHARED),
    Operation("UploadPull", "POST /moby.upload.v1.Upload/Pull", "create", "build", BUILD_CLIENT, STREAM, level=SHARED),
    Operation("AuthCredentials", "POST /moby.filesync.v1.Auth/Credentials", "reveal", "build", BUILD_CLIENT, level=SHARED),
    Operation("AuthFetchToken", "POST /moby.filesync.v1.Auth/FetchToken", "reveal", "build", BUILD_CLIENT, level=SHARED),
    Operation("AuthGetTokenAuthority", "POST /moby.filesync.v1.Auth/GetTokenAuthority", "inspect", "build", BUILD_CLIENT, level=SHARED),
    Operation("AuthVerifyTokenAuthority", "POST /moby.filesync.v1.Auth/VerifyTokenAuthority", "inspect", "build", BUILD_CLIENT, level=SHARED),
    Operation("SecretsGetSecret", "POST /moby.buildkit.secrets.v1.Secrets/GetSecret", "reveal", "build", BUILD_CLIENT, level=SHARED),
    Operation("SshCheckAgent", "POST /moby.sshforward.v1.SSH/CheckAgent", "inspect", "build", BUILD_CLIENT, level=SHARED),
    Operation("SshForwardAgent", "POST /moby.sshforward.v1.SSH/ForwardAgent", "reveal", "build", BUILD_CLIENT, STREAM, level=SHARED),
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
