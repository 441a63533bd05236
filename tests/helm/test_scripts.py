"""The chart's scripts: sharing tokens, `helm test`, backups, and retiring managers."""

from __future__ import annotations

import base64
import json
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.integration.managers.conftest import is_settled
from tests.integration.managers.process import ManagerProcess
from tests.manual.pages import example
from tests.support.certificates import make_certificates
from tests.support.ports import free_port
from tests.support.waiting import wait_until

_SCRIPTS = Path(__file__).parents[2] / "helm" / "skep" / "files"
_ACCOUNT_TOKEN = "of-the-pod"


class FakeSecretsApi(ThreadingHTTPServer):
    """A fake Kubernetes API server that supports only merge patches of Secrets."""

    def __init__(self, files: Path) -> None:
        super().__init__(("127.0.0.1", 0), _PatchHandler)
        self.secrets: dict[str, dict[str, str]] = {}
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(files / "server.pem", files / "server-key.pem")
        self.socket = context.wrap_socket(self.socket, server_side=True)


class _PatchHandler(BaseHTTPRequestHandler):
    server: FakeSecretsApi

    def do_PATCH(self) -> None:
        is_allowed = self.headers["Authorization"] == f"Bearer {_ACCOUNT_TOKEN}"
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        prefix, _, name = self.path.rpartition("/")
        is_valid = (prefix, self.headers["Content-Type"]) == (
            "/api/v1/namespaces/hive/secrets",
            "application/merge-patch+json",
        )
        if is_allowed and is_valid:
            values = {key: base64.b64decode(text).decode() for key, text in body["data"].items()}
            self.server.secrets.setdefault(name, {}).update(values)
        self.send_response(200 if is_allowed and is_valid else 403)
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *args: object) -> None:
        pass


@pytest.fixture
def files(tmp_path: Path) -> Path:
    """Provide certificates, and the files of a service account."""
    directory = make_certificates(tmp_path)
    (directory / "ca.crt").write_bytes((directory / "ca.pem").read_bytes())
    (directory / "namespace").write_text("hive")
    (directory / "token").write_text(_ACCOUNT_TOKEN)
    return directory


@pytest.fixture
def kubernetes(files: Path) -> Iterator[FakeSecretsApi]:
    """Provide a running fake API server."""
    with FakeSecretsApi(files) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[ManagerProcess]:
    """Provide a manager that is not started yet."""
    process = ManagerProcess(tmp_path / "m1")
    yield process
    process.kill()


@pytest.mark.slow
def test_secrets_follow_the_clusters_tokens(
    manager: ManagerProcess, kubernetes: FakeSecretsApi, files: Path
) -> None:
    """The agents' Secret never contains the manager token."""
    orders = files / "orders.json"
    orders.write_text('{"Request": {"AutoLockManagers": true}}')
    assert manager.start("--peer", manager.address, "--orders", str(orders))["ready"]
    host, port = kubernetes.server_address[:2]
    script = subprocess.Popen(
        [sys.executable, _SCRIPTS / "share_tokens.py", manager.socket, "managers", "agents",
         "--account", files],
        env={"KUBERNETES_SERVICE_HOST": str(host), "KUBERNETES_SERVICE_PORT": str(port)},
    )  # fmt: skip
    try:
        swarm = manager.get("/swarm")
        tokens = swarm["JoinTokens"]
        key = manager.get("/swarm/unlockkey")["UnlockKey"]
        wait_until(lambda: "agents" in kubernetes.secrets)
        assert kubernetes.secrets == {
            "managers": {"manager-token": tokens["Manager"], "unlock-key": key},
            "agents": {"worker-token": tokens["Worker"]},
        }

        target = f"/swarm/update?version={swarm['Version']['Index']}&rotateWorkerToken=1"
        assert manager.request("POST", target, swarm["Spec"]).status == 200

        new = manager.get("/swarm")["JoinTokens"]["Worker"]
        assert new != tokens["Worker"]
        wait_until(lambda: kubernetes.secrets["agents"] == {"worker-token": new})
    finally:
        script.kill()
        script.wait()


def _start_with_api(manager: ManagerProcess, files: Path, *flags: str) -> tuple[str, Path]:
    """Start a manager with a TLS API; return its address and the client certificates' directory."""
    port = free_port()
    startup = manager.start(
        *("--peer", manager.address, "--host", f"tcp://127.0.0.1:{port}", *flags),
        *("--tlscert", str(files / "server.pem"), "--tlskey", str(files / "server-key.pem")),
        *("--tlscacert", str(files / "ca.pem")),
    )
    assert startup["ready"]
    client = files / "client"
    client.mkdir()
    for name, source in (("ca", "ca"), ("cert", "client"), ("key", "client-key")):
        (client / f"{name}.pem").write_bytes((files / f"{source}.pem").read_bytes())
    return f"127.0.0.1:{port}", client


def _run(script: str, *arguments: str | Path) -> int:
    return subprocess.run([sys.executable, _SCRIPTS / script, *arguments], check=False).returncode


def test_check_succeeds_only_with_all_managers(manager: ManagerProcess, files: Path) -> None:
    api = _start_with_api(manager, files)

    assert _run("check_cluster.py", *api, "1") == 0
    assert _run("check_cluster.py", *api, "3") == 1
    assert manager.get("/configs") == []


@pytest.mark.slow
def test_backup_is_verified_and_replaces_the_oldest(manager: ManagerProcess, files: Path) -> None:
    api = _start_with_api(manager, files)
    directory, key = files / "backups", files / "key"
    directory.mkdir()
    old = [directory / f"cluster-2020010{day}T000000Z.bak" for day in (1, 2)]
    for path in old:
        path.touch()

    key.write_text("no key")
    assert _run("back_up.py", *api, key, directory, "2") == 1
    assert sorted(directory.iterdir()) == old

    subprocess.run(["bash", "-ec", example("kubernetes.md", "backup-key")], cwd=files, check=True)
    assert _run("back_up.py", *api, key, directory, "2") == 0
    kept, new = sorted(directory.iterdir())
    assert (kept, new.stat().st_size > 0) == (old[1], True)


@pytest.mark.slow
def test_retired_managers_leave_no_node(
    manager: ManagerProcess, files: Path, tmp_path: Path
) -> None:
    """Managers leave Raft before their pods stop, so the cluster never loses its quorum."""
    second = ManagerProcess(tmp_path / "m2")
    api = _start_with_api(manager, files, "--peer", second.address)
    token = tmp_path / "manager-token"
    token.write_text(manager.get("/swarm")["JoinTokens"]["Manager"])
    peers = ("--peer", manager.address, "--peer", second.address)
    try:
        assert second.start(*peers, "--join-token-file", str(token))["ready"]
        wait_until(lambda: is_settled(manager, 2))

        assert _run("retire_managers.py", *api, second.address) == 0

        assert [manager.address] == [
            node["ManagerStatus"]["Addr"] for node in manager.get("/nodes")
        ]
        assert _run("retire_managers.py", *api, second.address) == 0
    finally:
        second.kill()
