"""The real Vault, on loopback or on the LAN of a test cluster.

It keeps its data in files, so it can be stopped and started. Tests configure it through a unix
socket, which they reach from any network namespace.
"""

from __future__ import annotations

import http.client
import json
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.lan import Lan
from tests.support.certificates import make_certificates
from tests.support.programs import require_program
from tests.support.waiting import wait_until


@dataclass
class VaultServer:
    """A Vault server. `enter` is the command that enters its network namespace."""

    work_dir: Path
    ip: str
    port: int
    enter: Sequence[str] = ()
    has_tls: bool = False
    root_token: str = ""
    _unseal_key: str = ""
    _process: subprocess.Popen | None = None

    @property
    def address(self) -> str:
        """The URL for clients."""
        return f"{'https' if self.has_tls else 'http'}://{self.ip}:{self.port}"

    @property
    def ca(self) -> Path:
        """The file with the CA of its certificate, if it has TLS."""
        return self.work_dir / "ca.pem"

    @property
    def shell_setup(self) -> str:
        """Shell commands after which `vault` talks to this server as its administrator."""
        ca = f" VAULT_CACERT={self.ca}" if self.has_tls else ""
        return (
            f"export PATH=$PATH:{require_program('vault').parent} VAULT_ADDR={self.address} "
            f"VAULT_TOKEN={self.root_token} NO_PROXY={self.ip}{ca}\n"
        )

    def start(self) -> None:
        """Start and unseal the server; initialise it at the first start."""
        tcp = {"address": f"{self.ip}:{self.port}", "tls_disable": not self.has_tls}
        if self.has_tls:
            if not self.ca.exists():
                make_certificates(self.work_dir, self.ip)
            tcp |= {"tls_cert_file": "server.pem", "tls_key_file": "server-key.pem"}
        config = {
            "storage": {"file": {"path": "data"}},
            "listener": [{"tcp": tcp}, {"unix": {"address": str(self.work_dir / "vault.sock")}}],
            "api_addr": self.address,
            "disable_mlock": True,
        }
        (self.work_dir / "config.json").write_text(json.dumps(config))
        with (self.work_dir / "vault.log").open("ab") as log:
            self._process = subprocess.Popen(
                [*self.enter, require_program("vault"), "server", "-config=config.json"],
                cwd=self.work_dir,
                env={"PATH": os.environ["PATH"], "HOME": str(self.work_dir)},
                stdout=log,
                stderr=log,
            )
        wait_until(self._is_listening, "Vault", 90)
        if not self.root_token:
            keys = self.write("sys/init", secret_shares=1, secret_threshold=1)
            self.root_token, self._unseal_key = keys["root_token"], keys["keys"][0]
        self.unseal()

    def stop(self) -> None:
        """Kill the server."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def seal(self) -> None:
        """Seal the server, so that it refuses all requests."""
        self.write("sys/seal")

    def unseal(self) -> None:
        """Unseal the server, and wait until it serves."""
        self.write("sys/unseal", key=self._unseal_key)
        wait_until(lambda: self.request("GET", "sys/mounts")[0] == 200, "Vault to serve", 60)

    def read(self, path: str) -> dict:
        """Read a path as the administrator; return the response's data."""
        return self._call("GET", path)["data"]

    def write(self, path: str, /, **body: object) -> dict:
        """Write to a path as the administrator; return the whole response."""
        return self._call("POST", path, body)

    def delete(self, path: str) -> None:
        """Delete a path as the administrator."""
        self._call("DELETE", path)

    def mount(self, path: str, engine: str = "", /, **settings: object) -> None:
        """Enable a secrets engine, such as `kv-v2`, `database`, `pki` or `transit`."""
        self.write(f"sys/mounts/{path}", type=engine or path, **settings)
        if engine == "kv-v2":  # it refuses requests until its storage is upgraded
            wait_until(lambda: self.request("GET", f"{path}/config")[0] == 200, path, 60)

    def create_token(self, policy: str, **settings: object) -> str:
        """Return a new token with a policy in HCL."""
        name = f"policy-{os.urandom(4).hex()}"
        self.write(f"sys/policies/acl/{name}", policy=policy)
        return self.write("auth/token/create", policies=[name], **settings)["auth"]["client_token"]

    def list_leases(self, prefix: str) -> list[str]:
        """Return the leases directly under a prefix, such as `database/creds/web`."""
        status, response = self.request("LIST", f"sys/leases/lookup/{prefix}")
        assert status in (200, 404), response
        return response["data"]["keys"] if status == 200 else []

    def request(self, method: str, path: str, body: dict | None = None) -> tuple[int, dict]:
        """Send a request as the administrator; return the status and the decoded body."""
        connection = http.client.HTTPConnection("vault")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(60)
            connection.sock.connect(str(self.work_dir / "vault.sock"))
            content = None if body is None else json.dumps(body)
            connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": self.root_token})
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "{}")

    def _call(self, method: str, path: str, body: dict | None = None) -> dict:
        status, response = self.request(method, path, body)
        assert status < 300, (path, response)
        return response

    def _is_listening(self) -> bool:
        assert self._process.poll() is None, (self.work_dir / "vault.log").read_text()
        with suppress(OSError):
            return self.request("GET", "sys/seal-status")[0] == 200
        return False


def choose_server_address(lan: Lan | None, port: int) -> tuple[str, int, Sequence[str]]:
    """Return a server's address and port, and the command that enters its namespace."""
    if lan is not None:
        ip, enter = lan.add_server_address()
        return ip, port, enter
    # No outgoing connection takes a port of this address while the server is stopped.
    ip = f"127.15.{os.getpid() >> 7 & 255}.{os.getpid() % 128 + 1}"
    with socket.create_server((ip, 0)) as probe:
        return ip, probe.getsockname()[1], ()


@contextmanager
def run_vault(lan: Lan | None = None, *, has_tls: bool = False) -> Iterator[VaultServer]:
    """Run an empty Vault on a LAN (`swarm[0].network`), or else on loopback."""
    require_program("vault")
    with tempfile.TemporaryDirectory(prefix="vault-") as work_dir:
        server = VaultServer(Path(work_dir), *choose_server_address(lan, 8200), has_tls)
        try:
            server.start()
            yield server
        finally:
            server.stop()
