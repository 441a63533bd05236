"""The cluster's spec: Docker's defaults, and merging of updates."""

from __future__ import annotations

from typing import TypeVar

import msgspec
from msgspec.structs import asdict, replace

from skep.api.types.swarm import (
    CAConfig,
    DispatcherConfig,
    OrchestrationConfig,
    RaftConfig,
    SwarmSpec,
)
from skep.process.times import DAY_NS

CLUSTER_NAME = "default"
DEFAULT_HEARTBEAT_NS = 5_000_000_000
DEFAULT_CERT_EXPIRY_NS = 90 * DAY_NS

DEFAULTS = SwarmSpec(
    Name=CLUSTER_NAME,
    Orchestration=OrchestrationConfig(TaskHistoryRetentionLimit=5),
    Raft=RaftConfig(
        SnapshotInterval=10_000,
        KeepOldSnapshots=0,
        LogEntriesForSlowFollowers=500,
        ElectionTick=10,
        HeartbeatTick=1,
    ),
    Dispatcher=DispatcherConfig(HeartbeatPeriod=DEFAULT_HEARTBEAT_NS),
    CAConfig=CAConfig(NodeCertExpiry=DEFAULT_CERT_EXPIRY_NS),
)

_T = TypeVar("_T", bound=msgspec.Struct)


def merge_spec(update: SwarmSpec, current: SwarmSpec) -> SwarmSpec:
    """Return the spec after an update; omitted fields keep their current values.

    Zero and "" count as omitted. Some values are always replaced: labels, ForceRotate, the external
    CAs, the signing certificate and key (which request a rotation), and autolock.
    """
    ca_config = _merge_fields(update.CAConfig, current.CAConfig)
    return SwarmSpec(
        Name=update.Name or current.Name,
        Labels=update.Labels,
        Orchestration=_merge_fields(update.Orchestration, current.Orchestration),
        Raft=_merge_fields(update.Raft, current.Raft),
        Dispatcher=_merge_fields(update.Dispatcher, current.Dispatcher),
        CAConfig=replace(
            ca_config,
            ExternalCAs=[
                replace(external, Protocol=external.Protocol.lower())
                for external in update.CAConfig.ExternalCAs
            ],
            SigningCACert=update.CAConfig.SigningCACert,
            SigningCAKey=update.CAConfig.SigningCAKey,
            ForceRotate=update.CAConfig.ForceRotate,
        ),
        TaskDefaults=update.TaskDefaults,
        EncryptionConfig=update.EncryptionConfig,
    )


def _merge_fields(update: _T, current: _T) -> _T:
    """Return `current`, overridden by each field of `update` that differs from its default.

    Optional numbers, which may be set to 0, have None as their default.
    """
    defaults = asdict(type(update)())
    changes = {name: value for name, value in asdict(update).items() if value != defaults[name]}
    return replace(current, **changes)
