"""Defaults of the swarm spec, and merging of updates."""

from __future__ import annotations

import msgspec

from manager.state.core.swarm_spec import DEFAULTS, merge_spec
from skep.api.types.swarm import (
    CAConfig,
    EncryptionConfig,
    OrchestrationConfig,
    RaftConfig,
    SwarmSpec,
)


def test_empty_spec_gives_dockers_defaults() -> None:
    """The values match those of `docker swarm init` with a current Docker."""
    spec = msgspec.to_builtins(merge_spec(SwarmSpec(), DEFAULTS))

    assert spec["Name"] == "default"
    assert spec["Orchestration"] == {"TaskHistoryRetentionLimit": 5}
    assert spec["Raft"] == {
        "SnapshotInterval": 10000,
        "KeepOldSnapshots": 0,
        "LogEntriesForSlowFollowers": 500,
        "ElectionTick": 10,
        "HeartbeatTick": 1,
    }
    assert spec["Dispatcher"] == {"HeartbeatPeriod": 5000000000}
    assert spec["CAConfig"] == {"NodeCertExpiry": 7776000000000000}


def test_omitted_values_are_kept() -> None:
    before = merge_spec(SwarmSpec(Raft=RaftConfig(SnapshotInterval=7)), DEFAULTS)

    after = merge_spec(SwarmSpec(Raft=RaftConfig(ElectionTick=20)), before)

    assert (after.Raft.SnapshotInterval, after.Raft.ElectionTick) == (7, 20)


def test_update_replaces_all_labels() -> None:
    """Otherwise no label could be removed. Source: POST /swarm/update takes the whole spec."""
    before = merge_spec(SwarmSpec(Labels={"a": "b", "c": "d"}), DEFAULTS)

    assert [merge_spec(SwarmSpec(Labels=labels), before).Labels for labels in ({"a": "b"}, {})] == [
        {"a": "b"},
        {},
    ]


def test_task_history_limit_can_be_set_to_zero() -> None:
    update = SwarmSpec(Orchestration=OrchestrationConfig(TaskHistoryRetentionLimit=0))

    assert merge_spec(update, DEFAULTS).Orchestration.TaskHistoryRetentionLimit == 0


def test_signing_certificate_is_not_kept_by_the_next_update() -> None:
    """It requests one rotation; the CA itself is in the cluster's state."""
    before = merge_spec(SwarmSpec(CAConfig=CAConfig(SigningCACert="x", SigningCAKey="y")), DEFAULTS)

    assert merge_spec(SwarmSpec(), before).CAConfig.SigningCACert == ""


def test_update_without_autolock_turns_it_off() -> None:
    before = merge_spec(
        SwarmSpec(EncryptionConfig=EncryptionConfig(AutoLockManagers=True)), DEFAULTS
    )

    assert not merge_spec(SwarmSpec(), before).EncryptionConfig.AutoLockManagers
