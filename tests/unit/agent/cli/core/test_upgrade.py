"""The findings of `skep upgrade --check`."""

from __future__ import annotations

from msgspec.structs import replace

from agent.cli.core.upgrade import (
    ClusterUpgradeInfo,
    ManagerVersion,
    NodeUpgradeInfo,
    StoredFile,
    check_cluster,
    check_node,
    check_tls,
    check_unavailable_manager,
    max_schema_of_release,
)

NODE = NodeUpgradeInfo(
    installed="2", running="1", files=[StoredFile("engine.db", 1, 1)], containers=2
)
LOCAL = ManagerVersion("a", "1", 1, is_leader=False, is_reachable=True, is_local=True)
OTHER = replace(LOCAL, hostname="b", is_local=False)
THIRD = replace(OTHER, hostname="c")


def blockers(findings) -> list[str]:
    return [finding.text for finding in findings if finding.is_blocker]


def texts(findings) -> str:
    return "\n".join(finding.text for finding in findings)


def cluster(*managers: ManagerVersion, schema: int = 1, installed: int = 1) -> ClusterUpgradeInfo:
    return ClusterUpgradeInfo(managers, schema, "2", installed)


def test_ordinary_upgrade_has_no_blocker() -> None:
    assert blockers(check_node(NODE)) == []
    assert "2 running containers will continue" in texts(check_node(NODE))
    assert blockers(check_cluster(cluster(LOCAL, OTHER, THIRD))) == []


def test_newer_or_unreadable_file_is_blocker() -> None:
    findings = check_node(
        replace(NODE, files=[StoredFile("engine.db", 3, 2), StoredFile("raft.db", None, 1)])
    )

    assert blockers(findings) == [
        "engine.db has version 3; the installed Skep reads up to 2, and will not start: install a "
        "newer one.",
        "raft.db cannot be read now.",
    ]


def test_containers_without_live_restore_are_blocker() -> None:
    findings = check_node(replace(NODE, is_live_restore=False))

    assert blockers(findings) == ["2 running containers will stop: live-restore is off."]


def test_quorum_loss_is_blocker() -> None:
    away = replace(THIRD, version="", is_reachable=False)

    assert blockers(check_cluster(cluster(LOCAL, OTHER, away))) == [
        "The other managers have no quorum without this one: bring c (no answer) back."
    ]


def test_two_managers_get_warning_but_no_blocker() -> None:
    findings = [*check_cluster(cluster(LOCAL, OTHER))]

    assert blockers(findings) == []
    assert "accepts no changes while this one restarts" in texts(findings)


def test_the_leader_is_upgraded_last() -> None:
    findings = check_cluster(
        cluster(replace(LOCAL, is_leader=True), OTHER, replace(THIRD, version="2"))
    )

    assert "This manager leads: upgrade b (1) first, and this one last." in texts(findings)


def test_schema_change_and_pending_managers_are_announced() -> None:
    ready = replace(THIRD, schema=2, version="2")

    waiting = texts(check_cluster(cluster(LOCAL, OTHER, ready, installed=2)))
    last = texts(check_cluster(cluster(LOCAL, ready, installed=2)))

    assert "stays at schema 1 until b (1) can read a newer one" in waiting
    assert "goes from schema 1 to 2. There is no way back: managers then need Skep 0.2.0" in last


def test_schema_rises_as_far_as_the_oldest_other_manager_reads() -> None:
    second = replace(OTHER, version="0.2.0", schema=max_schema_of_release("0.2.0"))

    assert "from schema 1 to 2." in texts(check_cluster(cluster(LOCAL, second, installed=3)))


def test_raised_schema_names_the_oldest_version_that_managers_can_run() -> None:
    findings = texts(check_cluster(cluster(LOCAL, schema=2, installed=2)))

    assert findings == "The cluster's state stays at schema 2: managers need Skep 0.2.0 or newer."


def test_autolock_is_announced() -> None:
    findings = texts(check_cluster(replace(cluster(LOCAL), is_autolock=True)))

    assert "run `docker swarm unlock`" in findings


def test_locked_manager_can_be_upgraded_but_not_downgraded() -> None:
    findings = [
        check_unavailable_manager(is_locked=True, is_downgrade=older) for older in (False, True)
    ]

    assert [finding.is_blocker for finding in findings] == [False, True]


def test_new_client_certificate_requirement_blocks_upgrade_from_first_release() -> None:
    findings = [
        len(blockers(check_tls(running, had_tls=True, is_verified_by_default=True)))
        for running in ("0.1.0", "0.2.0")
    ]

    assert findings == [1, 0]


def test_version_older_than_cluster_schema_is_blocker() -> None:
    findings = check_cluster(cluster(LOCAL, OTHER, THIRD, schema=2, installed=1))

    assert len(blockers(findings)) == 1
