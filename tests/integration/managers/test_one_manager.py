"""A single manager: init, restart, autolock, join tokens and backups."""

from __future__ import annotations

import base64
import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from agent.own_program import build_command
from skep.pki.keyring import KEY_FILE, kek_digest, read_key_file
from skep.pki.tokens import parse_unlock_key
from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until


def _secret(name: str, data: bytes = b"x") -> dict[str, Any]:
    return {"Name": name, "Data": base64.b64encode(data).decode()}


def test_init_creates_a_swarm_with_one_manager(manager: ManagerProcess) -> None:
    startup = manager.init(DefaultAddrPool=["10.20.0.0/16"], SubnetSize=26, Availability="drain")

    swarm, [node] = manager.get("/swarm"), manager.get("/nodes")
    assert (
        swarm["DefaultAddrPool"],
        swarm["SubnetSize"],
        swarm["DataPathPort"],
    ) == (["10.20.0.0/16"], 26, 4789)
    assert swarm["Spec"]["Name"] == "default"
    assert swarm["JoinTokens"]["Worker"].startswith("SWMTKN-1-")
    assert startup["node_id"] == node["ID"]
    assert (node["Spec"]["Role"], node["Spec"]["Availability"]) == ("manager", "drain")
    assert node["ManagerStatus"] == {
        "Leader": True,
        "Reachability": "reachable",
        "Addr": manager.address,
    }


def test_state_survives_a_kill_and_a_graceful_stop(manager: ManagerProcess) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    assert manager.request("POST", "/secrets/create", _secret("one")).status == 201

    manager.kill()
    assert manager.start()["ready"]

    assert swarm == manager.get("/swarm")
    assert [secret["Spec"]["Name"] for secret in manager.get("/secrets")] == ["one"]

    assert manager.stop() == 0
    assert manager.start()["ready"]
    assert [secret["Spec"]["Name"] for secret in manager.get("/secrets")] == ["one"]


def test_secrets_are_encrypted_on_disk(manager: ManagerProcess) -> None:
    manager.init()
    manager.request("POST", "/secrets/create", _secret("one", b"rabbits-and-hats"))
    manager.stop()

    for path in manager.directory.rglob("*"):
        if path.is_file():
            assert b"rabbits-and-hats" not in path.read_bytes(), path


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        ({"SubnetSize": 31}, "subnet size is out of range: 31"),
        ({"DefaultAddrPool": ["10.0.0.0/33"]}, "invalid base pool 10.0.0.0/33"),
        ({"DataPathPort": 80}, "invalid data path port 80"),
        ({"Availability": "maybe"}, 'invalid Availability: "maybe"'),
        ({"Spec": {"Name": "mine"}}, 'swarm spec must be named "default"'),
        ({"Spec": {"CAConfig": {"SigningCACert": "no", "SigningCAKey": "no"}}}, "certificate"),
    ],
)
def test_invalid_init_reports_the_reason_and_leaves_no_state(
    manager: ManagerProcess, request_: dict[str, Any], message: str
) -> None:
    startup = manager.start("--init", orders={"Request": request_})

    assert startup["code"] == 400
    assert message in startup["error"]
    assert [path for path in manager.state.rglob("*") if path.is_file()] == []
    assert manager.init()["ready"]


def test_init_never_overwrites_a_managers_state(manager: ManagerProcess) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    manager.stop()

    startup = manager.start("--init")
    assert startup["code"] == 409

    assert manager.start()["ready"]
    assert swarm == manager.get("/swarm")


def test_manager_without_state_refuses_to_start(manager: ManagerProcess) -> None:
    startup = manager.start()

    assert startup["code"] == 409
    assert "holds no certificate" in startup["error"]


def test_port_in_use_is_named_in_the_error(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    manager.init()
    second = make_manager()
    second.port = manager.port

    startup = second.start("--init")

    assert f"cannot listen on {manager.address}" in startup["error"]
    assert [path for path in second.state.rglob("*") if path.is_file()] == []


def test_corrupt_raft_log_is_refused_and_named(manager: ManagerProcess) -> None:
    """Starting with an empty log would lose acknowledged writes."""
    manager.init()
    manager.stop()
    path = manager.state / "raft.db"
    raw = bytearray(path.read_bytes())
    raw[len(raw) // 2 :] = bytes(len(raw) - len(raw) // 2)
    path.write_bytes(raw)

    startup = manager.start()

    assert str(path) in startup["error"]
    assert bytes(raw) == path.read_bytes()


def test_metrics_and_health_are_served(manager: ManagerProcess) -> None:
    manager.init()
    manager.request("POST", "/secrets/create", _secret("one"))

    text = manager.request("GET", "/metrics").body.decode()

    assert 'skep_store_objects{kind="secret"} 1.0' in text
    assert "skep_raft_is_leader 1.0" in text
    assert "skep_raft_fsync_seconds_count" in text
    assert manager.get("/health/live") == {"status": "live"}
    assert manager.get("/health/ready") == {"status": "ready"}


def test_cluster_status_lists_the_manager(manager: ManagerProcess) -> None:
    startup = manager.init()

    status = manager.get("/cluster/status")

    assert (status["LeaderID"], status["HasQuorum"]) == (startup["node_id"], True)
    [member] = status["Members"]
    assert (
        member["Hostname"],
        member["IsLeader"],
        member["IsVoter"],
        member["Lag"],
    ) == ("m1", True, True, 0)


def test_locked_manager_waits_for_its_key(manager: ManagerProcess) -> None:
    manager.init(AutoLockManagers=True)
    key = manager.get("/swarm/unlockkey")["UnlockKey"]
    manager.kill()

    assert manager.start()["locked"]

    assert "Swarm is encrypted" in manager.request("GET", "/swarm").message
    assert manager.get("/health/live") == {"status": "live"}
    assert manager.request("GET", "/health/ready").status == 503
    wrong = {"UnlockKey": "SWMKEY-1-" + "A" * 43}
    assert "invalid key" in manager.request("POST", "/swarm/unlock", wrong).message
    assert manager.request("POST", "/swarm/unlock", {"UnlockKey": key}).status == 200
    # The unlock has taken effect when it is answered.
    assert "not locked" in manager.request("POST", "/swarm/unlock", {"UnlockKey": key}).message
    assert manager.get("/swarm")["Spec"]["EncryptionConfig"]["AutoLockManagers"]


def wait_until_serving(manager: ManagerProcess) -> None:
    """Wait until a manager serves requests after an unlock."""
    wait_until(lambda: manager.request("GET", "/swarm").status == 200)


def test_autolock_follows_the_swarm_spec_and_key_rotation(manager: ManagerProcess) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    spec = {**swarm["Spec"], "EncryptionConfig": {"AutoLockManagers": True}}
    version = swarm["Version"]["Index"]
    assert manager.get("/swarm/unlockkey")["UnlockKey"] == ""

    manager.request("POST", f"/swarm/update?version={version}", spec)
    first = manager.get("/swarm/unlockkey")["UnlockKey"]
    version = manager.get("/swarm")["Version"]["Index"]
    manager.request("POST", f"/swarm/update?version={version}&rotateManagerUnlockKey=true", spec)
    second = manager.get("/swarm/unlockkey")["UnlockKey"]
    assert first != second
    wait_until(lambda: is_locked_by(manager, second))
    changes = manager.log().count("manager.lock_changed")
    manager.kill()

    assert manager.start()["locked"]
    assert manager.request("POST", "/swarm/unlock", {"UnlockKey": first}).status == 401
    assert manager.request("POST", "/swarm/unlock", {"UnlockKey": second}).status == 200
    wait_until_serving(manager)

    # While it replays its log, the manager must not lock itself with earlier keys.
    assert is_locked_by(manager, second)
    assert changes == manager.log().count("manager.lock_changed")


def is_locked_by(manager: ManagerProcess, key: str) -> bool:
    """Return whether a manager will need this key after a restart."""
    path = manager.state / KEY_FILE
    file = read_key_file(path.read_bytes(), str(path))
    return file.is_locked and file.kek_digest == kek_digest(parse_unlock_key(key))


def test_join_tokens_are_rotated_separately(manager: ManagerProcess) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    target = f"/swarm/update?version={swarm['Version']['Index']}&rotateWorkerToken=1"

    assert manager.request("POST", target, swarm["Spec"]).status == 200

    tokens = manager.get("/swarm")["JoinTokens"]
    assert tokens["Worker"] != swarm["JoinTokens"]["Worker"]
    assert tokens["Manager"] == swarm["JoinTokens"]["Manager"]
    assert "update out of sequence" in manager.request("POST", target, swarm["Spec"]).message


def test_last_manager_leaves_by_force_only(manager: ManagerProcess) -> None:
    manager.init()

    refused = manager.request("POST", "/swarm/leave")

    assert refused.status == 503
    assert "Removing the last manager erases all current state" in refused.message
    assert manager.request("POST", "/swarm/leave?force=1").status == 200


def test_backup_is_restored_on_another_manager(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    manager.init()
    manager.request("POST", "/secrets/create", _secret("one", b"rabbits-and-hats"))
    swarm = manager.get("/swarm")
    response = manager.request("GET", "/cluster/backup")
    path = Path(manager.directory / "backup")
    path.write_bytes(response.body)
    assert b"rabbits" not in response.body
    manager.stop()

    second = make_manager()
    key = response.headers["Skep-Backup-Key"]
    startup = second.start("--init", orders={"Backup": str(path), "BackupKey": key})

    assert startup["ready"], startup
    restored = second.get("/swarm")
    assert (swarm["ID"], swarm["JoinTokens"]) == (restored["ID"], restored["JoinTokens"])
    assert [secret["Spec"]["Name"] for secret in second.get("/secrets")] == ["one"]
    assert [startup["node_id"]] == [node["ID"] for node in second.get("/nodes")]
    assert second.request("POST", "/secrets/create", _secret("two")).status == 201
    second.kill()
    assert second.start()["ready"]
    assert len(second.get("/secrets")) == 2


def test_backup_is_checked_without_a_restore(manager: ManagerProcess) -> None:
    manager.init()
    response = manager.request("GET", "/cluster/backup")
    path = Path(manager.directory / "backup")
    path.write_bytes(response.body)
    key = response.headers["Skep-Backup-Key"].encode()
    command = build_command("manager.check_backup", [str(path)])

    intact = subprocess.run(command, input=key, capture_output=True, check=False)
    path.write_bytes(response.body[:-100])
    truncated = subprocess.run(command, input=key, capture_output=True, check=False)

    assert (intact.returncode, json.loads(intact.stdout)["nodes"]) == (0, 1)
    assert truncated.returncode == 1
    assert "cannot restore the backup" in json.loads(truncated.stdout)["error"]


def test_backup_with_another_key_restores_nothing(
    manager: ManagerProcess, make_manager: MakeManager
) -> None:
    manager.init()
    path = Path(manager.directory / "backup")
    path.write_bytes(manager.request("GET", "/cluster/backup").body)
    key = manager.request("GET", "/cluster/backup").headers["Skep-Backup-Key"]
    second = make_manager()

    startup = second.start("--init", orders={"Backup": str(path), "BackupKey": key})

    assert "not its key" in startup["error"]
    assert [file for file in second.state.rglob("*") if file.is_file()] == []
