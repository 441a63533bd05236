"""The cluster's spec at an init, and under updates."""

from __future__ import annotations

import msgspec

from api.types.swarm import CAConfig, EncryptionConfig, OrchestrationConfig, RaftConfig, SwarmSpec
from manager.core.swarm_spec import DEFAULTS, merge_spec


def test_empty_spec_gives_dockers_defaults() -> None:
    """What `docker swarm init` shows with a current Docker."""
    shown = msgspec.to_builtins(merge_spec(SwarmSpec(), DEFAULTS))

    assert "default" == shown["Name"]
    assert {"TaskHistoryRetentionLimit": 5} == shown["Orchestration"]
    assert {
        "SnapshotInterval": 10000,
        "KeepOldSnapshots": 0,
        "LogEntriesForSlowFollowers": 500,
        "ElectionTick": 10,
        "HeartbeatTick": 1,
    } == shown["Raft"]
    assert {"HeartbeatPeriod": 5000000000} == shown["Dispatcher"]
    assert {"NodeCertExpiry": 7776000000000000} == shown["CAConfig"]


def test_what_an_update_leaves_out_stays() -> None:
    before = merge_spec(SwarmSpec(Raft=RaftConfig(SnapshotInterval=7)), DEFAULTS)

    after = merge_spec(SwarmSpec(Raft=RaftConfig(ElectionTick=20)), before)

    assert (7, 20) == (after.Raft.SnapshotInterval, after.Raft.ElectionTick)


def test_labels_are_those_of_the_last_update() -> None:
    """Else none could be taken away. Source: POST /swarm/update, which takes the whole spec."""
    before = merge_spec(SwarmSpec(Labels={"a": "b", "c": "d"}), DEFAULTS)

    assert [{"a": "b"}, {}] == [
        merge_spec(SwarmSpec(Labels=labels), before).Labels for labels in ({"a": "b"}, {})
    ]


def test_history_of_zero_tasks_is_set() -> None:
    wanted = SwarmSpec(Orchestration=OrchestrationConfig(TaskHistoryRetentionLimit=0))

    assert 0 == merge_spec(wanted, DEFAULTS).Orchestration.TaskHistoryRetentionLimit


def test_signing_certificate_is_not_kept_by_the_next_update() -> None:
    """It asks for a rotation once; the authority itself is in the cluster's state."""
    before = merge_spec(SwarmSpec(CAConfig=CAConfig(SigningCACert="x", SigningCAKey="y")), DEFAULTS)

    assert "" == merge_spec(SwarmSpec(), before).CAConfig.SigningCACert


def test_locking_is_switched_off_by_an_update_without_it() -> None:
    before = merge_spec(
        SwarmSpec(EncryptionConfig=EncryptionConfig(AutoLockManagers=True)), DEFAULTS
    )

    assert not merge_spec(SwarmSpec(), before).EncryptionConfig.AutoLockManagers
