"""The fields and object kinds that were added after schema version 1.

They are written only once all managers can read them. While an older manager is a member, a change
that uses them is rejected, never silently stripped.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from manager.state.core.table_types import Table
from manager.state.objects.access import AccessSettings
from manager.state.objects.backup import GoodBackup, TrialRecord, VolumeBackup
from manager.state.objects.certificate import Certificate, PendingOrder
from manager.state.objects.claim import Claim
from manager.state.objects.cluster import Cluster, RootCA
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.node import Node, NodeDrain, NodeVolume
from manager.state.objects.restore import DumpLoad, GroupRestore, Restore, RestoredVolume
from manager.state.objects.rollout import Analysis, Rollout
from manager.state.objects.secret import RemovedValue, Secret
from manager.state.objects.service import JobRun, Revision, Service
from manager.state.objects.stack import DeployStep, SavedContent, StackRevision
from manager.state.objects.task import Task, TaskReload
from manager.state.objects.volume import Volume
from manager.state.objects.volume_operation import BackupParameters, VolumeOperation
from skep.api.types.auth.access import AccessScope, Quota
from skep.api.types.data.volume_steps import Snapshot
from skep.api.types.deploys.stacks import StackDeployRequest, StackProject
from skep.api.types.tasks import TaskStatus
from skep.api.wire_version import Additions, compute_min_version

FIELDS: Final[dict[type[Struct], dict[str, int]]] = {
    Analysis: {"prometheus_secret": 3, "webhook_secret": 3, "max_failed_checks": 3, "resumes": 3},
    Rollout: {
        "is_global": 3,
        "is_single_node": 3,
        "failed_checks": 3,
        "notifications": 3,
        "notify_error": 3,
        "history": 3,
    },
    Cluster: {
        "trust_policy": 3,
        "compatibility_level": 4,
        "backup_writer_id": 4,
        "former_nodes": 4,
        "backups_paused_ns": 4,
        "api_authorities": 4,
        "downtimes": 6,
        "running_ns": 6,
        "wireguard": 4,
    },
    RootCA: {"expiring_tokens": 3},
    JobRun: {"is_waiting": 2, "considered_ns": 2, "is_on_demand": 5},
    Service: {
        "image_checks": 3,
        "scaling_decisions": 3,
        "owner": 3,
        "confinement": 3,
        "started_releases": 4,
        "immediate_rollback_at": 4,
        "group": 5,
    },
    Secret: {"records": 3, "last_removed_number": 3, "owner": 3, "removed_values": 4},
    RemovedValue: {"variables": 5},
    Config: {"records": 3, "last_removed_number": 3, "owner": 3},
    Network: {"owner": 3},
    Node: {
        "gateway_networks": 3,
        "drain": 3,
        "host_networks": 4,
        "is_serving": 4,
        "session_key": 6,
        "is_silent": 5,
        "ended_previews": 5,
        "offline_since_ns": 4,
        "stop_announced_ns": 5,
        "wireguard": 4,
    },
    NodeVolume: {"preview_id": 5},
    NodeDrain: {"stops_members": 5},
    StackDeployRequest: {
        "Accept": 5,
        "PromotedFrom": 5,
        "KeepsImages": 5,
        "UnresolvedTags": 6,
        "CommitOrders": 5,
        "Images": 6,
        "Notes": 5,
        "ShowsNotes": 5,
        "SealedSecrets": 5,
        "Environment": 5,
        "DataFrom": 5,
        "CleanWith": 6,
        "BuildDifferences": 6,
    },
    StackProject: {"Origin": 6},
    DeployStep: {"copies": 5, "cleaning": 5, "upgrades": 6},
    SavedContent: {"replaced_ns": 4},
    StackRevision: {
        "environment": 5,
        "preview": 5,
        "step": 4,
        "next_steps": 4,
        "confinement": 4,
        "failed_tasks": 4,
        "inherited_names": 4,
        "message": 4,
        "commit": 4,
        "defaults": 4,
        "project": 4,
        "judges_release": 4,
        "known_failures": 4,
        "watch_ns": 4,
        "watch": 4,
        "former_credentials": 5,
        "image_commits": 5,
        "shown_notes": 5,
        "changed_databases": 5,
        "keeps_credentials": 5,
    },
    Volume: {"publications": 3, "open_call": 3, "error": 3},
    Task: {
        "drained_node_id": 3,
        "reload": 3,
        "ending_task_id": 3,
        "crashes": 4,
        "one_off": 4,
        "pull_for": 4,
        "replaced_task_id": 4,
    },
    TaskReload: {"working_ids": 6},
    VolumeBackup: {
        "last_full": 5,
        "trial": 5,
        "former_scope_id": 5,
        "is_discarded": 5,
        "starts_at_once": 5,
        "latest_date_ns": 5,
    },
    VolumeOperation: {
        "forgotten_ids": 5,
        "former_scope_id": 5,
        "drains": 5,
        "accepts_size": 5,
        "trial": 5,
        "other_backups": 5,
        "rollback_cause": 5,
        "is_stalled": 5,
        "origin": 5,
        "upgrade": 6,
    },
    Certificate: {"txt_records": 5},
    PendingOrder: {"is_published": 5},
    BackupParameters: {"is_live": 5},
    TrialRecord: {"failed_inputs_digest": 6},
    GoodBackup: {"set_id": 5, "set_volumes": 5},
    Snapshot: {
        "ScopeID": 5,
        "PreviewID": 5,
        "SetID": 5,
        "SetVolumes": 5,
        "Architecture": 6,
        "Sequence": 6,
    },
    Restore: {"fallback": 5, "skips_rollback": 5, "is_blocked": 5, "is_takeover": 5, "group": 5},
    GroupRestore: {"subjects": 6},
    DumpLoad: {"runs_init_scripts": 5},
    RestoredVolume: {"node_id": 5, "standby": 5},
    AccessSettings: {"former_scopes": 5, "handovers": 5},
    Quota: {"Stacks": 5},
    AccessScope: {"ID": 5, "InheritedStacks": 5},
    Claim: {
        "source": 4,
        "reserved": 4,
        "restores": 5,
        "first_start": 5,
        "last_role": 5,
        "generation": 5,
        "data_copy": 5,
        "architecture": 6,
        "only_task_id": 6,
        "setback": 6,
        "password_digests": 6,
    },
    Revision: {"stack_revision": 5},
    TaskStatus: {
        "Reload": 3,
        "UnnamedVolumes": 4,
        "Readiness": 5,
        "Replication": 5,
        "Image": 6,
        "Settings": 6,
    },
}
"""The schema version that added each field, by Struct (stored objects and nested Structs)."""

KINDS: Final[dict[str, int]] = {
    "revision": 2,
    "rollout": 2,
    "certificate": 3,
    "claim": 3,
    "signing_key": 3,
    "sync_problem": 3,
    "stack_revision": 3,
    "acme_account": 3,
    "access_settings": 3,
    "user": 3,
    "credential": 3,
    "used_id_token": 3,
    "node_volume": 4,
    "volume_inventory": 4,
    "local_image": 4,
    "volume_operation": 4,
    "alert_queue": 4,
    "volume_backup": 4,
    "backup_repository": 4,
    "revocation": 5,
    "sealing_key": 5,
    "standby_copy": 5,
    "node_machine": 6,
}
"""The schema version that added each object kind."""


def compute_required_schema(
    table: Table[Any],
    values: Mapping[str, Any],
    *,
    fields: Additions = FIELDS,
    kinds: Mapping[str, int] = KINDS,
) -> int:
    """Return the oldest schema that can hold these fields of an object."""
    added_fields = fields.get(table.type, {})
    field_schemas = (added_fields.get(name, 1) for name in values)
    return max(
        kinds.get(table.kind, 1), *field_schemas, compute_min_version([*values.values()], fields)
    )
