"""Three managers: any of them serves requests, and the cluster tolerates one failure."""

from __future__ import annotations

import base64
import json
from typing import Any

from skep.api.swarm_errors import InvalidJoinToken
from tests.fakes.access import user
from tests.integration.managers.conftest import MakeManager, is_settled
from tests.integration.managers.joining import get_certificate, join
from tests.integration.managers.process import ManagerProcess, ManagerResponse
from tests.support.waiting import wait_until

Managers = list[ManagerProcess]


def _secret(name: str) -> dict[str, Any]:
    return {"Name": name, "Data": base64.b64encode(b"x").decode()}


def _create_secret(manager: ManagerProcess, name: str) -> ManagerResponse:
    return manager.request("POST", "/secrets/create", _secret(name))


def _secret_names(manager: ManagerProcess) -> set[str]:
    return {secret["Spec"]["Name"] for secret in manager.get("/secrets")}


def _leader(managers: Managers) -> ManagerProcess:
    status = managers[0].get("/cluster/status")
    [address] = [member["Address"] for member in status["Members"] if member["IsLeader"]]
    return next(manager for manager in managers if manager.address == address)


def _node(manager: ManagerProcess, address: str) -> dict[str, Any]:
    """Return the node whose manager is, or was, at the address."""
    match: dict[str, Any] = next(
        node
        for node in manager.get("/nodes")
        if node.get("ManagerStatus", {}).get("Addr") == address
    )
    return match


def _set_role(manager: ManagerProcess, node: dict[str, Any], role: str) -> ManagerResponse:
    target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
    return manager.request("POST", target, {**node["Spec"], "Role": role})


def test_manager_joins_after_the_log_was_compacted(make_manager: MakeManager) -> None:
    first, second = make_manager(), make_manager()
    first.init()
    swarm = first.get("/swarm")
    spec = {**swarm["Spec"], "Raft": {"SnapshotInterval": 2, "LogEntriesForSlowFollowers": 1}}
    target = f"/swarm/update?version={swarm['Version']['Index']}"
    assert first.request("POST", target, spec).status == 200
    for name in "abc":
        assert _create_secret(first, name).status == 201
    wait_until(lambda: "raft.dump_taken" in first.log())

    join(second, first)

    assert _secret_names(second) == {"a", "b", "c"}


def test_every_manager_shows_the_same_nodes_and_takes_writes(three: Managers) -> None:
    # The leader may still be updating the node that joined last.
    wait_until(lambda: len({json.dumps(manager.get("/nodes")) for manager in three}) == 1)
    nodes = three[0].get("/nodes")
    assert sum(node["ManagerStatus"].get("Leader", False) for node in nodes) == 1

    for number, manager in enumerate(three):
        assert _create_secret(manager, f"s{number}").status == 201
        # No wait is needed: an acknowledged write is readable on every manager.
        assert all(f"s{number}" in _secret_names(other) for other in three)


def test_errors_of_forwarded_writes_are_returned_unchanged(three: Managers) -> None:
    follower = next(manager for manager in three if manager is not _leader(three))
    _create_secret(follower, "one")

    again = _create_secret(follower, "one")

    assert again.status == 409
    assert "secret one already exists" in again.message


def test_killed_leader_is_replaced_and_nothing_is_lost(three: Managers) -> None:
    leader = _leader(three)
    rest = [manager for manager in three if manager is not leader]
    assert all(_create_secret(rest[0], f"before-{number}").status == 201 for number in range(10))

    leader.kill()
    wait_until(lambda: _create_secret(rest[0], "after").status in {201, 409})

    assert {f"before-{number}" for number in range(10)} | {"after"} == _secret_names(rest[1])
    leader.start()
    wait_until(lambda: is_settled(leader, 3))
    assert "after" in _secret_names(leader)


def test_requests_fail_without_quorum_and_succeed_when_it_returns(three: Managers) -> None:
    three[1].kill()
    three[2].kill()

    for method, target, content in (
        ("POST", "/secrets/create", _secret("x")),
        ("GET", "/secrets", None),
        ("GET", "/swarm", None),
    ):
        response = three[0].request(method, target, content)
        assert response.status == 503
        assert "does not have a leader" in response.message or "unknown" in response.message
    assert three[0].request("GET", "/health/ready").status == 503
    assert not three[0].get("/cluster/status")["HasQuorum"]

    three[1].start()
    wait_until(lambda: _create_secret(three[0], "y").status == 201)


def test_survivor_recovers_with_force_new_cluster(three: Managers) -> None:
    _create_secret(three[1], "kept")
    for manager in three:
        manager.kill()

    assert three[0].start("--force-new-cluster")["ready"]

    wait_until(lambda: three[0].request("GET", "/swarm").status == 200)
    assert _secret_names(three[0]) == {"kept"}
    wait_until(lambda: len(three[0].get("/cluster/status")["Members"]) == 1)
    assert _create_secret(three[0], "new").status == 201
    three[0].kill()
    assert three[0].start()["ready"]
    wait_until(lambda: three[0].request("GET", "/swarm").status == 200)
    assert _secret_names(three[0]) == {"kept", "new"}


def test_demoted_manager_leaves_raft_and_can_be_removed(three: Managers) -> None:
    leader = _leader(three)
    other = next(manager for manager in three if manager is not leader)
    node = _node(leader, other.address)
    assert "must be demoted" in leader.request("DELETE", f"/nodes/{node['ID']}").message

    assert _set_role(leader, node, "worker").status == 200

    wait_until(lambda: len(leader.get("/cluster/status")["Members"]) == 2)
    wait_until(lambda: "ManagerStatus" not in leader.get(f"/nodes/{node['ID']}"))
    assert other.process is not None
    wait_until(lambda: other.process and other.process.poll() is not None)
    assert other.process.returncode == 3
    assert "this manager was removed from the cluster" in other.log()
    assert leader.request("DELETE", f"/nodes/{node['ID']}?force=1").status == 200
    assert len(leader.get("/nodes")) == 2
    rest = next(manager for manager in three if manager not in (leader, other))
    assert _create_secret(rest, "x").status == 201


def test_demoted_leader_transfers_leadership(three: Managers) -> None:
    leader = _leader(three)
    rest = [manager for manager in three if manager is not leader]

    assert _set_role(rest[0], _node(rest[0], leader.address), "worker").status == 200

    wait_until(lambda: is_settled(rest[0], 2))
    assert leader.address not in {
        member["Address"] for member in rest[0].get("/cluster/status")["Members"]
    }
    assert _create_secret(rest[1], "x").status == 201


def test_demotion_that_would_lose_quorum_is_refused(three: Managers) -> None:
    leader = _leader(three)
    dead, other = [manager for manager in three if manager is not leader]
    dead.kill()
    wait_until(lambda: _node(leader, dead.address)["ManagerStatus"]["Reachability"] != "reachable")

    refused = _set_role(leader, _node(leader, other.address), "worker")

    assert refused.status == 400
    assert "this would result in a loss of quorum" in refused.message
    assert _set_role(leader, _node(leader, dead.address), "worker").status == 200
    wait_until(lambda: is_settled(leader, 2))


def test_manager_that_leaves_by_force_is_removed_from_raft(three: Managers) -> None:
    leader = _leader(three)
    rest = [manager for manager in three if manager is not leader]
    refused = leader.request("POST", "/swarm/leave")
    assert refused.status == 503
    assert "participating as a manager" in refused.message

    assert leader.request("POST", "/swarm/leave?force=1").status == 200
    leader.stop()

    wait_until(lambda: is_settled(rest[0], 2))
    assert _create_secret(rest[0], "x").status == 201


def test_frozen_leader_is_replaced(three: Managers) -> None:
    """Its connections stay open, so only the missing heartbeats reveal the failure."""
    leader = _leader(three)
    rest = [manager for manager in three if manager is not leader]

    leader.suspend()
    first = _create_secret(rest[0], "first")
    assert first.status == 201 or "unknown" in first.message
    wait_until(lambda: _create_secret(rest[0], "second").status in {201, 409})
    leader.resume()

    wait_until(lambda: is_settled(leader, 3))
    assert "second" in _secret_names(leader)


def test_stopped_leader_transfers_leadership_before_it_exits(three: Managers) -> None:
    leader = _leader(three)
    rest = [manager for manager in three if manager is not leader]

    assert leader.stop() == 0

    *_, last_role = (line for line in leader.log().splitlines() if "raft.role" in line)
    assert "follower" in last_role
    wait_until(lambda: _create_secret(rest[0], "x").status == 201)


def test_rotated_join_token_is_refused(manager: ManagerProcess, make_manager: MakeManager) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    version = swarm["Version"]["Index"]
    target = f"/swarm/update?version={version}&rotateManagerToken=1"
    assert manager.request("POST", target, swarm["Spec"]).status == 200
    second = make_manager()

    def is_refused() -> bool:
        try:
            get_certificate(second, swarm["JoinTokens"]["Manager"], manager)
        except InvalidJoinToken:
            return True
        return False

    wait_until(is_refused)
    join(second, manager)
    wait_until(lambda: is_settled(manager, 2))


def test_promoted_worker_may_become_a_manager(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    manager.init()
    worker = make_manager()
    node_id = get_certificate(worker, manager.get("/swarm")["JoinTokens"]["Worker"], manager)
    node = manager.get(f"/nodes/{node_id}")
    assert (node["Spec"]["Role"], node.get("ManagerStatus")) == ("worker", None)

    assert _set_role(manager, node, "manager").status == 200

    assert manager.get(f"/nodes/{node_id}")["Spec"]["Role"] == "manager"


def test_manager_that_joins_a_locked_cluster_locks(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    manager.init(AutoLockManagers=True)
    second = make_manager()
    join(second, manager)
    wait_until(lambda: is_settled(second, 2))
    key = second.get("/swarm/unlockkey")["UnlockKey"]
    second.kill()

    assert second.start()["locked"]

    assert second.request("POST", "/swarm/unlock", {"UnlockKey": key}).status == 200
    wait_until(lambda: is_settled(second, 2))


def test_one_of_two_managers_leaves_and_the_other_keeps_serving(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    """Leaving without force is refused, because stopping one of two managers loses the quorum."""
    manager.init()
    second = make_manager()
    join(second, manager)
    wait_until(lambda: is_settled(manager, 2))
    refused = manager.request("POST", "/swarm/leave")
    assert "Removing this node leaves 1 managers out of 2" in refused.message

    assert manager.request("POST", "/swarm/leave?force=1").status == 200
    manager.stop()

    assert _create_secret(second, "x").status == 201
    assert is_settled(second, 1)


def test_manager_that_restarts_without_a_leader_keeps_the_last_policy(
    three: list[ManagerProcess],
) -> None:
    def get_backup_status() -> int:
        return last.request("GET", "/cluster/backup", principal=ann).status

    ann = user("ann@host")
    *others, last = three
    assert get_backup_status() == 200
    policy = {"Grants": [{"User": "unix:ann", "Role": "viewer", "Scope": "*"}]}
    assert others[0].request("POST", "/cluster/access", policy).status == 200
    # Do not poll the backup: it is a stream, which the policy cuts off when it arrives.
    can_reveal = "/access/can-i?verb=reveal&kind=cluster"
    wait_until(lambda: not last.request("GET", can_reveal, principal=ann).json()["IsAllowed"])
    assert get_backup_status() == 403
    for manager in others:
        manager.kill()

    last.stop()
    last.start()

    assert get_backup_status() == 403
