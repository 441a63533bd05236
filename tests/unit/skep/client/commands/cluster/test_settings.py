"""`skep cluster`, against a stub manager."""

from __future__ import annotations

import json
import socketserver
import stat
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from skep.client.main import main

NO_POLICY = (404, b'{"message":"the cluster has no access policy"}')
KEY = "SKEPBACKUP-1-abc"
STATUS = {
    "ClusterID": "c1",
    "HasQuorum": True,
    "Term": 7,
    "Members": [
        {
            "NodeID": "n1", "Hostname": "one", "Address": "10.0.0.1:2377", "IsLeader": True,
            "IsVoter": True, "IsReachable": True, "CommitIndex": 9, "AppliedIndex": 9, "Lag": 0,
            "Version": "0.1.0",
        },
        {
            "NodeID": "n2", "Hostname": "two", "Address": "10.0.0.2:2377", "IsLeader": False,
            "IsVoter": True, "IsReachable": False, "CommitIndex": 0, "AppliedIndex": 0, "Lag": 0,
            "Version": "",
        },
    ],
}  # fmt: skip


@dataclass
class StubManager:
    """Responds by method and path, and records the request bodies."""

    path: Path
    responses: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    bodies: list[bytes] = field(default_factory=list)
    accepts_keys: bool = True


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[StubManager]:
    """Yield a stub manager that listens on a unix socket."""
    stub = StubManager(tmp_path / "m.sock")

    class Handler(BaseHTTPRequestHandler):
        def _serve(self) -> None:
            stub.bodies.append(self.rfile.read(int(self.headers.get("Content-Length", "0"))))
            status, content = stub.responses[f"{self.command} {self.path}"]
            self.send_response(status)
            client_key = self.headers.get("Skep-Backup-Key") if stub.accepts_keys else None
            self.send_header("Skep-Backup-Key", client_key or KEY)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = _serve  # noqa: N815 - the library's names

        def log_message(self, *_: object) -> None:
            """Log nothing."""

        def address_string(self) -> str:
            """Return a name: a unix socket's peer has none."""
            return "client"

    with socketserver.ThreadingUnixStreamServer(str(stub.path), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield stub
        server.shutdown()
        thread.join()


def run(manager: StubManager, verb: str, *arguments: str) -> int:
    return main(["cluster", verb, "-H", f"unix://{manager.path}", *arguments])


def test_status_is_a_table_of_managers(
    manager: StubManager, capsys: pytest.CaptureFixture[str]
) -> None:
    manager.responses["GET /cluster/status"] = (200, json.dumps(STATUS).encode())

    assert run(manager, "status") == 0

    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "Cluster c1: has a quorum, term 7"
    assert lines[2].split() == ["n1", "one", "10.0.0.1:2377", "leader", "9", "9", "0", "0.1.0"]
    assert "voter, unreachable" in lines[3]


def test_server_error_is_printed_unchanged(
    manager: StubManager, capsys: pytest.CaptureFixture[str]
) -> None:
    manager.responses["GET /cluster/status"] = (503, b'{"message":"Swarm is encrypted"}')

    assert run(manager, "status") == 1

    assert capsys.readouterr().err == "skep cluster status: Swarm is encrypted\n"


def test_backup_and_key_files_are_private(
    manager: StubManager, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manager.responses["GET /cluster/backup"] = (200, b"sealed")
    file, key = tmp_path / "b", tmp_path / "k"

    assert run(manager, "backup", str(file), "--key-file", str(key)) == 0
    assert run(manager, "backup", str(file)) == 0

    assert (file.read_bytes(), key.read_text()) == (b"sealed", f"{KEY}\n")
    assert {stat.S_IMODE(path.stat().st_mode) for path in (file, key)} == {0o600}
    assert KEY in capsys.readouterr().out


def test_backup_reuses_existing_key(manager: StubManager, tmp_path: Path) -> None:
    """A nightly job names one key file, which must decrypt all of its backups."""
    manager.responses["GET /cluster/backup"] = (200, b"sealed")
    key = tmp_path / "k"
    key.write_text("SKEPBACKUP-1-mine\n")

    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", str(key)) == 0

    assert key.read_text() == "SKEPBACKUP-1-mine\n"


def test_backup_fails_if_old_manager_ignores_key(
    manager: StubManager, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A manager of release 0.1.0 encrypts each backup with a new key."""
    manager.responses["GET /cluster/backup"] = (200, b"sealed")
    manager.accepts_keys = False
    (tmp_path / "k").write_text("SKEPBACKUP-1-mine\n")

    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", str(tmp_path / "k")) == 1

    assert "name a --key-file that does not exist yet" in capsys.readouterr().err
    assert (tmp_path / "k").read_text() == "SKEPBACKUP-1-mine\n"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["k", "m.sock"]


@pytest.mark.parametrize("content", ["a shopping list", f"{KEY}\n{KEY}\n", "b\xe4"])
def test_key_file_with_other_content_is_not_overwritten(
    manager: StubManager, tmp_path: Path, content: str
) -> None:
    (tmp_path / "k").write_text(content)

    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", str(tmp_path / "k")) == 1

    assert content == (tmp_path / "k").read_text()


def test_key_is_written_to_empty_file(manager: StubManager, tmp_path: Path) -> None:
    """`mktemp` creates such a file."""
    manager.responses["GET /cluster/backup"] = (200, b"sealed")
    (tmp_path / "k").touch()

    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", str(tmp_path / "k")) == 0

    assert (tmp_path / "k").read_text() == f"{KEY}\n"


def test_failed_key_write_keeps_previous_backup(
    manager: StubManager, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manager.responses["GET /cluster/backup"] = (200, b"sealed")
    (tmp_path / "b").write_bytes(b"old")

    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", "/dev/full") == 1

    assert "cannot write" in capsys.readouterr().err
    assert (tmp_path / "b").read_bytes() == b"old"


def test_backup_and_key_need_two_files(manager: StubManager, tmp_path: Path) -> None:
    assert run(manager, "backup", str(tmp_path / "b"), "--key-file", str(tmp_path / "b")) == 1

    assert not (tmp_path / "b").exists()


def test_restore_without_terminal_asks_for_key_file(
    manager: StubManager, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_terminal(_: str) -> str:
        raise EOFError

    monkeypatch.setattr("getpass.getpass", no_terminal)

    assert run(manager, "restore", "b") == 1

    assert "use --key-file" in capsys.readouterr().err


def test_failed_backup_keeps_previous_backup(manager: StubManager, tmp_path: Path) -> None:
    manager.responses["GET /cluster/backup"] = (500, b'{"message":"no leader"}')
    (tmp_path / "b").write_bytes(b"old")

    assert run(manager, "backup", str(tmp_path / "b")) == 1

    assert (tmp_path / "b").read_bytes() == b"old"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["b", "m.sock"]


def test_restore_sends_the_files_path_and_its_key(manager: StubManager, tmp_path: Path) -> None:
    manager.responses["POST /cluster/restore"] = (200, b'"n1"')
    manager.responses["GET /cluster/access"] = NO_POLICY
    (tmp_path / "k").write_text("SKEPBACKUP-1-abc\n")

    assert run(manager, "restore", str(tmp_path / "b"), "--key-file", str(tmp_path / "k")) == 0

    bodies = json.loads(manager.bodies[0])
    assert (bodies["Path"], bodies["Key"]) == (str(tmp_path / "b"), "SKEPBACKUP-1-abc")


@pytest.mark.parametrize(("policy", "warns"), [((200, b"{}"), True), (NO_POLICY, False)])
def test_restore_of_a_policy_warns_of_undone_revocations(
    manager: StubManager,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    policy: tuple[int, bytes],
    warns: bool,
) -> None:
    manager.responses["POST /cluster/restore"] = (200, b'"n1"')
    manager.responses["GET /cluster/access"] = policy
    (tmp_path / "k").write_text(KEY)

    assert run(manager, "restore", "b", "--key-file", str(tmp_path / "k")) == 0

    assert ("skep user revoke" in capsys.readouterr().err) == warns


def test_connection_error_names_socket(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(StubManager(tmp_path / "absent.sock"), "status") == 1

    assert "absent.sock: No such file or directory" in capsys.readouterr().err


def test_labels_are_merged_into_cluster_labels(
    manager: StubManager, capsys: pytest.CaptureFixture[str]
) -> None:
    swarm = {"Version": {"Index": 7}, "Spec": {"Name": "default", "Labels": {"a": "b"}}}
    manager.responses["GET /swarm"] = (200, json.dumps(swarm).encode())
    manager.responses["POST /swarm/update?version=7"] = (200, b"")

    assert run(manager, "label", "skep.rebalance=auto") == 0

    bodies = json.loads(manager.bodies[-1])
    assert bodies == {"Name": "default", "Labels": {"a": "b", "skep.rebalance": "auto"}}
    assert run(manager, "label", "skep.rebalance") == 1
    assert "skep.rebalance is not KEY=VALUE" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "schema", "error"),
    [
        (["--election-tick=50"], 4, ""),
        (["--election-tick=50"], 3, "need a newer version of Skep on all managers"),
        (["--election-tick=0"], 4, "ElectionTick cannot be 0: it must be from 10 to 1000"),
        (["--heartbeat-tick=3"], 4, "HeartbeatTick cannot be 3"),
        ([], 4, "nothing to update"),
    ],
)
def test_update_sets_only_ticks_that_will_apply(
    manager: StubManager,
    capsys: pytest.CaptureFixture[str],
    flags: list[str],
    schema: int,
    error: str,
) -> None:
    spec = {"Labels": {"a": "b"}, "Raft": {"ElectionTick": 10, "HeartbeatTick": 1}}
    swarm = {"Version": {"Index": 7}, "Spec": spec}
    manager.responses["GET /swarm"] = (200, json.dumps(swarm).encode())
    manager.responses["GET /cluster/status"] = (200, json.dumps({"Schema": schema}).encode())
    manager.responses["POST /swarm/update?version=7"] = (200, b"")

    assert run(manager, "update", *flags) == (1 if error else 0)

    assert error in capsys.readouterr().err
    updated = {**spec, "Raft": {"ElectionTick": 50, "HeartbeatTick": 1}}
    assert [json.loads(body) for body in manager.bodies if body] == ([] if error else [updated])
