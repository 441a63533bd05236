"""An operator hears before the restart what it will do."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from agent.core.upgrade import (
    ClusterUpgrade,
    ManagerVersion,
    NodeUpgrade,
    StoredFile,
    check_cluster,
    check_file_modes,
    check_node,
    check_tls,
    check_unavailable_manager,
    schema_read_by,
)
from api.types.services import Service

NODE = NodeUpgrade(installed="2", running="1", files=[StoredFile("engine.db", 1, 1)], containers=2)
HERE = ManagerVersion("a", "1", 1, is_leader=False, is_reachable=True, is_local=True)
OTHER = replace(HERE, hostname="b", is_local=False)
THIRD = replace(OTHER, hostname="c")


def obstacles(found) -> list[str]:
    return [each.text for each in found if each.is_blocker]


def texts(found) -> str:
    return "\n".join(each.text for each in found)


def cluster(*managers: ManagerVersion, schema: int = 1, installed: int = 1) -> ClusterUpgrade:
    return ClusterUpgrade(managers, schema, "2", installed)


def test_an_ordinary_upgrade_has_no_obstacle() -> None:
    assert [] == obstacles(check_node(NODE))
    assert "2 running containers will continue" in texts(check_node(NODE))
    assert [] == obstacles(check_cluster(cluster(HERE, OTHER, THIRD)))


def test_a_step_back_over_a_newer_file_is_told() -> None:
    found = check_node(
        replace(NODE, files=[StoredFile("engine.db", 3, 2), StoredFile("raft.db", None, 1)])
    )

    assert [
        "engine.db has version 3; the installed Skep reads up to 2, and will not start: install a "
        "newer one.",
        "raft.db cannot be read now.",
    ] == obstacles(found)


def test_containers_that_will_stop_are_an_obstacle() -> None:
    found = check_node(replace(NODE, is_live_restore=False))

    assert ["2 running containers will stop: live-restore is off."] == obstacles(found)


def test_a_manager_that_the_others_need_is_not_to_be_restarted() -> None:
    away = replace(THIRD, version="", is_reachable=False)

    assert [
        "The other managers have no quorum without this one: bring c (no answer) back."
    ] == obstacles(check_cluster(cluster(HERE, OTHER, away)))


def test_of_two_managers_each_stops_the_changes_but_not_the_upgrade() -> None:
    found = [*check_cluster(cluster(HERE, OTHER))]

    assert [] == obstacles(found)
    assert "accepts no changes while this one restarts" in texts(found)


def test_the_leader_is_upgraded_last() -> None:
    found = check_cluster(
        cluster(replace(HERE, is_leader=True), OTHER, replace(THIRD, version="2"))
    )

    assert "This manager leads: upgrade b (1) first, and this one last." in texts(found)


def test_the_point_of_no_return_is_told_with_those_that_are_waited_for() -> None:
    ready = replace(THIRD, schema=2, version="2")

    waiting = texts(check_cluster(cluster(HERE, OTHER, ready, installed=2)))
    last = texts(check_cluster(cluster(HERE, ready, installed=2)))

    assert "stays at schema 1 until b (1) can read a newer one" in waiting
    assert "goes from schema 1 to 2. There is no way back: managers then need Skep 0.2.0" in last


def test_schema_rises_as_far_as_the_oldest_other_manager_reads() -> None:
    second = replace(OTHER, version="0.2.0", schema=schema_read_by("0.2.0"))

    assert "from schema 1 to 2." in texts(check_cluster(cluster(HERE, second, installed=3)))


def test_raised_schema_names_the_oldest_version_that_managers_can_run() -> None:
    found = texts(check_cluster(cluster(HERE, schema=2, installed=2)))

    assert found == "The cluster's state stays at schema 2: managers need Skep 0.2.0 or newer."


def test_autolock_is_announced() -> None:
    found = texts(check_cluster(replace(cluster(HERE), is_autolock=True)))

    assert "run `docker swarm unlock`" in found


def test_locked_manager_can_be_upgraded_but_not_downgraded() -> None:
    found = [check_unavailable_manager(is_locked=True, is_older=older) for older in (False, True)]

    assert [each.is_blocker for each in found] == [False, True]


def test_new_need_for_client_certificates_is_an_obstacle_after_the_first_release() -> None:
    found = [
        len(obstacles(check_tls(running, had_tls=True, is_verified_by_default=True)))
        for running in ("0.1.0", "0.2.0")
    ]

    assert found == [1, 0]


def test_an_older_version_than_the_clusters_is_refused_beforehand() -> None:
    found = check_cluster(cluster(HERE, OTHER, THIRD, schema=2, installed=1))

    assert 1 == len(obstacles(found))


def service_with_secret(name: str, file: dict[str, object]) -> Service:
    template = {"ContainerSpec": {"Secrets": [{"File": file}]}}
    return msgspec.convert({"ID": name, "Spec": {"Name": name, "TaskTemplate": template}}, Service)


def test_services_whose_secrets_lose_their_mode_are_named() -> None:
    services = [
        service_with_secret("zero", {"Mode": 0}),
        service_with_secret("chosen", {"Mode": 0o400}),
        service_with_secret("omitted", {}),
    ]

    assert "New tasks of zero will get" in texts(check_file_modes("0.2.0", services))
    assert texts(check_file_modes("0.3.0", services)) == ""
