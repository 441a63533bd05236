"""TLS ports on a test cluster, and clients that run as a user who has logged in."""

from __future__ import annotations

import ctypes
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from skep.api.types.auth.access import AccessPolicy
from skep.client.docker_config import get_context_dirs
from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.host import Host
from tests.support.waiting import TIMEOUT_SCALE, wait_until

TLS_PORT = 2376
CONTEXT = "cluster"
SKEP = (sys.executable, "-m", "skep")
_TIMEOUT_S = 100 * TIMEOUT_SCALE
_REPOSITORY = Path(__file__).parents[3]


def add_tls_ports(hosts: Sequence[Host]) -> None:
    """Give each daemon a TLS port without `tlscacert`. Call this before they start.

    All present one self-signed certificate, so `get_ca_file` of any host verifies them.
    """
    server = make_certificate("localhost", "127.0.0.1", *(host.address for host in hosts))
    for host in hosts:
        get_ca_file(host).write_bytes(server.chain)
        (host.root / "server.pem").write_bytes(server.chain)
        (host.root / "server-key.pem").write_bytes(server.key)
        host.flags = (
            *host.flags, "--host", f"tcp://0.0.0.0:{TLS_PORT}", "--tlsverify",
            f"--tlscert={host.root}/server.pem", f"--tlskey={host.root}/server-key.pem",
        )  # fmt: skip


def get_ca_file(host: Host) -> Path:
    """Return the CA that verifies the hosts' TLS ports."""
    return host.root / "ca.pem"


def get_tls_address(host: Host) -> str:
    """Return the address of a host's TLS port."""
    return f"tcp://{host.address}:{TLS_PORT}"


def call_as_root(host: Host, method: str, target: str, body: object = None) -> Any:
    """Send a request, which must succeed, to a host's socket; return the decoded response."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(_TIMEOUT_S)
    connection.sock.connect(str(host.socket))
    status, content = _exchange(connection, method, target, body, {})
    assert status < 300, content
    return content


def apply_policy(manager: Host, policy: AccessPolicy) -> None:
    """Replace the cluster's access policy, and wait until all nodes enforce it.

    The server waits for the nodes only briefly. The same policy again changes nothing, and waits.
    """

    def is_enforced() -> bool:
        change = call_as_root(manager, "POST", "/cluster/access", policy)
        return not any("has not reached" in warning for warning in change.get("Warnings") or ())

    wait_until(is_enforced, "all nodes to enforce the policy")


def create_token(manager: Host, name: str, *, is_one_time: bool = False) -> str:
    """Return a new token of an existing user."""
    spec = {"User": name, "OneTime": is_one_time}
    return str(call_as_root(manager, "POST", "/cluster/access/tokens", spec)["Token"])


def log_in(manager: Host, name: str, *groups: str) -> UserClient:
    """Create a user, and run `skep login` at a manager. The cluster needs a policy."""
    call_as_root(manager, "POST", "/cluster/access/users", {"Name": name, "Groups": groups})
    user = UserClient(manager, Path(tempfile.mkdtemp(prefix="user-", dir=manager.root)))
    user.skep(
        "login", manager.address, "--context", CONTEXT, "--use", "--token-stdin",
        "--tlscacert", str(get_ca_file(manager)),
        stdin=create_token(manager, name, is_one_time=True),
    )  # fmt: skip
    return user


def request_over_tls(
    host: Host,
    method: str,
    target: str,
    body: object = None,
    *,
    headers: dict[str, str] | None = None,
    tls_dir: Path | None = None,
) -> tuple[int, Any]:
    """Return the status and the decoded body. `tls_dir` holds a client's cert.pem and key.pem."""
    context = ssl.create_default_context(cafile=get_ca_file(host))
    if tls_dir is not None:
        context.load_cert_chain(tls_dir / "cert.pem", tls_dir / "key.pem")
    connection = http.client.HTTPConnection(host.address, TLS_PORT)
    connection.sock = context.wrap_socket(connect(host, TLS_PORT), server_hostname=host.address)
    return _exchange(connection, method, target, body, headers or {})


def connect(host: Host, port: int, address: str = "") -> socket.socket:
    """Connect to a port of a host, from the host's own network namespace."""
    namespace = Path(f"/run/netns/{host.network.namespace(host.number)}")

    def connect_in_namespace() -> socket.socket:
        with namespace.open() as file:
            assert ctypes.CDLL(None).setns(file.fileno(), 0) == 0
        return socket.create_connection((address or host.address, port), _TIMEOUT_S)

    with ThreadPoolExecutor(1) as thread:  # the thread keeps the namespace, and then ends
        return thread.submit(connect_in_namespace).result()


@dataclass(frozen=True)
class UserClient:
    """A user's Docker directory. Commands go to `manager`, or to the TLS port of `host`."""

    manager: Host
    config_dir: Path

    @property
    def tls_dir(self) -> Path:
        """The directory with the login's ca.pem, cert.pem and key.pem."""
        return get_context_dirs(self.config_dir, CONTEXT)[1] / "docker"

    def docker(self, *args: str, **options: Any) -> subprocess.CompletedProcess[str]:
        """Run `docker`, with the options of `run`."""
        return self.run("docker", *args, **options)

    def skep(self, *args: str, **options: Any) -> subprocess.CompletedProcess[str]:
        """Run `skep`, with the options of `run`."""
        return self.run(*SKEP, *args, **options)

    def run(
        self, *command: str, check: bool = True, stdin: str = "", host: Host | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command to its end."""
        with self.start(*command, host=host) as process:
            try:
                stdout, stderr = process.communicate(stdin, _TIMEOUT_S)
            finally:
                process.kill()
        assert not check or process.returncode == 0, f"{command}: {stdout}{stderr}"
        return subprocess.CompletedProcess(command, process.returncode, stdout, stderr)

    def start(self, *command: str, host: Host | None = None) -> subprocess.Popen[str]:
        """Start a command, with pipes for its three streams."""
        variables = {k: v for k, v in os.environ.items() if not k.startswith("DOCKER_")}
        variables |= {"DOCKER_CONFIG": str(self.config_dir), "PYTHONPATH": str(_REPOSITORY)}
        if host is not None:
            variables |= {
                "DOCKER_HOST": get_tls_address(host),
                "DOCKER_TLS_VERIFY": "1",
                "DOCKER_CERT_PATH": str(self.tls_dir),
            }
        namespace = f"/run/netns/{self.manager.network.namespace(self.manager.number)}"
        return subprocess.Popen(
            ["nsenter", f"--net={namespace}", *command],
            env=variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def request(
        self, method: str, target: str, body: object = None, *, host: Host | None = None
    ) -> tuple[int, Any]:
        """Send a request with the user's certificate; return the status and the decoded body."""
        return request_over_tls(host or self.manager, method, target, body, tls_dir=self.tls_dir)

    def read(self, method: str, target: str) -> tuple[int, str]:
        """Return the status and the text of a response, which may be a stream that ends."""
        context = ssl.create_default_context(cafile=get_ca_file(self.manager))
        context.load_cert_chain(self.tls_dir / "cert.pem", self.tls_dir / "key.pem")
        address = self.manager.address
        with closing(http.client.HTTPConnection(address, TLS_PORT)) as connection:
            stream = connect(self.manager, TLS_PORT)
            connection.sock = context.wrap_socket(stream, server_hostname=address)
            connection.request(method, target)
            response = connection.getresponse()
            return response.status, response.read().decode()


def _exchange(
    connection: http.client.HTTPConnection,
    method: str,
    target: str,
    body: object,
    headers: dict[str, str],
) -> tuple[int, Any]:
    content = None if body is None else msgspec.json.encode(body)
    with closing(connection):
        connection.request(method, target, content, {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        received = response.read()
    is_json = "json" in response.getheader("Content-Type", "") and bool(received)
    return response.status, json.loads(received) if is_json else received
