"""A manager under unauthorized or malformed traffic, and killed during a key rotation."""

from __future__ import annotations

import asyncio
import http.client
import os
import random
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace

import pytest

from manager.raft.storage.keys import Keys
from manager.server.rpc_auth import ROLES_BY_METHOD
from protos.errors import translate_rpc_errors
from protos.skep.v1 import (
    access_pb2,
    api_port_pb2,
    ca_pb2,
    control_pb2,
    dispatcher_pb2,
    history_pb2,
    identity_pb2,
    images_pb2,
    logs_pb2,
    membership_pb2,
    overlay_pb2,
    raft_pb2,
    relay_pb2,
    tunnel_pb2,
    wireguard_pb2,
)
from skep.api.errors import Forbidden, InvalidArgument, SkepError, Unavailable
from skep.pki.certificate_files import CertificateFiles
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import Credentials, open_channel
from skep.pki.join import derive_join_credentials
from skep.pki.ssl_context import load_credentials
from skep.pki.tokens import parse_join_token
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES
from tests.integration.managers.joining import get_certificate
from tests.integration.managers.process import ManagerProcess, ManagerResponse
from tests.support.authority import DAY, Authority
from tests.support.waiting import wait_until


def all_rpc_methods() -> Iterator[str]:
    """Yield the full names of all gRPC methods of a manager."""
    modules = (
        access_pb2, api_port_pb2, history_pb2,
        ca_pb2, control_pb2, dispatcher_pb2, identity_pb2, logs_pb2, membership_pb2, overlay_pb2,
        images_pb2, raft_pb2, relay_pb2, tunnel_pb2, wireguard_pb2,
    )  # fmt: skip
    for module in modules:
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                yield f"/{service.full_name}/{method.name}"


MANAGERS_ONLY = [
    name for name, roles in ROLES_BY_METHOD.items() if roles == {CertificateRole.MANAGER}
]


def test_role_table_lists_exactly_the_rpc_methods() -> None:
    assert {*all_rpc_methods()} == {*ROLES_BY_METHOD}


@pytest.fixture(scope="module")
def worker(cluster: ManagerProcess, tmp_path_factory: pytest.TempPathFactory) -> Credentials:
    """Provide a worker's credentials, standing in for stolen ones."""
    node = ManagerProcess(tmp_path_factory.mktemp("worker"))
    get_certificate(node, cluster.get("/swarm")["JoinTokens"]["Worker"], cluster)
    return CertificateFiles(node.state).load()


def token_credentials(cluster: ManagerProcess) -> Credentials:
    """Return the credentials that any holder of the manager join token can derive."""
    token = parse_join_token(cluster.get("/swarm")["JoinTokens"]["Manager"])
    return derive_join_credentials(token, CertificateFiles(cluster.state).read_certificates()[0])


async def send(address: str, credentials: Credentials, method: str, message: bytes = b"") -> bytes:
    """Call any gRPC method with one raw message; return the response."""

    def passthrough(content: bytes) -> bytes:
        return content

    async with open_channel(address, credentials) as channel:
        with translate_rpc_errors():
            response: bytes = await channel.unary_unary(method, passthrough, passthrough)(
                message, timeout=10
            )
    return response


@pytest.mark.parametrize("method", MANAGERS_ONLY)
def test_worker_and_joining_node_cannot_call_manager_methods(
    cluster: ManagerProcess, worker: Credentials, method: str
) -> None:
    for credentials in (worker, token_credentials(cluster)):
        with pytest.raises(Forbidden, match="may not call"):
            asyncio.run(send(cluster.address, credentials, method))
    assert cluster.request("GET", "/swarm").status == 200


@pytest.mark.parametrize("method", sorted(ROLES_BY_METHOD))
def test_certificate_of_another_ca_cannot_call_any_method(
    cluster: ManagerProcess, method: str
) -> None:
    """The client presents a manager certificate from another CA, valid or expired."""
    roots, _ = CertificateFiles(cluster.state).read_certificates()
    foreign = Authority("swarm-ca")
    identity = Identity("m1", CertificateRole.MANAGER, cluster.get("/swarm")["ID"])
    for issued in (foreign.issue(identity), foreign.issue(identity, -DAY)):
        credentials = issued.credentials(foreign.certificate)
        with pytest.raises(Unavailable):
            asyncio.run(send(cluster.address, replace(credentials, roots=roots), method))


@pytest.mark.parametrize("method", sorted(ROLES_BY_METHOD))
def test_malformed_message_is_rejected_and_the_manager_survives(
    cluster: ManagerProcess, worker: Credentials, method: str
) -> None:
    """The sender uses a worker's certificate, then the manager's own."""
    own_credentials = manager_credentials(cluster)
    for credentials in (worker, own_credentials):
        for garbage in (b"\xff" * 40, os.urandom(4096)):
            with pytest.raises(SkepError):
                asyncio.run(send(cluster.address, credentials, method, garbage))
    assert cluster.process is not None
    assert cluster.process.poll() is None
    assert cluster.request("GET", "/swarm").status == 200


def manager_credentials(cluster: ManagerProcess) -> Credentials:
    """Read the manager's own credentials from its disk; autolock is off."""
    keys = Keys(cluster.state, time.monotonic)
    assert keys.open()
    return CertificateFiles(cluster.state).load(keys.ring.node_key)


def test_oversized_message_is_refused(cluster: ManagerProcess) -> None:
    with pytest.raises(InvalidArgument, match="larger than max"):
        asyncio.run(
            send(
                cluster.address,
                manager_credentials(cluster),
                "/skep.v1.Control/Forward",
                bytes(MESSAGE_LIMIT_BYTES + 1),
            )
        )
    assert cluster.request("GET", "/swarm").status == 200


@pytest.mark.parametrize(
    "noise", [b"", b"GET / HTTP/1.1\r\n\r\n", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"\x16\x03\x01"]
)
def test_idle_and_non_tls_connections_do_not_block_the_manager(
    cluster: ManagerProcess, noise: bytes
) -> None:
    with ExitStack() as stack:
        for _ in range(100):
            connection = stack.enter_context(
                socket.create_connection(("127.0.0.1", cluster.port), 5)
            )
            connection.sendall(noise)

        assert_serves(cluster)


def test_garbage_after_a_tls_handshake_does_not_crash_the_manager(cluster: ManagerProcess) -> None:
    own_credentials = manager_credentials(cluster)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    load_credentials(context, own_credentials)
    for garbage in (os.urandom(1 << 20), b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\xff" * 100_000):
        with (
            socket.create_connection(("127.0.0.1", cluster.port), 5) as connection,
            context.wrap_socket(connection) as secure,
            suppress(OSError),
        ):
            secure.sendall(garbage)
            while secure.recv(1 << 16):
                pass

    assert_serves(cluster)


def assert_serves(cluster: ManagerProcess) -> None:
    """Assert that the manager still serves gRPC and HTTP."""
    asyncio.run(
        send(cluster.address, manager_credentials(cluster), "/skep.v1.CA/GetRootCertificate")
    )
    assert cluster.request("GET", "/swarm").status == 200


def test_log_contains_no_keys_or_tokens_after_the_attacks(cluster: ManagerProcess) -> None:
    tokens = cluster.get("/swarm")["JoinTokens"].values()

    log = cluster.log()

    for secret in ("PRIVATE KEY", *(token.rpartition("-")[2] for token in tokens)):
        assert secret not in log


def test_kill_during_unlock_key_rotation_leaves_a_known_key_valid(
    manager: ManagerProcess,
) -> None:
    """Whenever the kill happens, a key that the client has already received unlocks the data."""
    manager.init(AutoLockManagers=True)
    unlock_keys = [manager.get("/swarm/unlockkey")["UnlockKey"]]
    manager.request("POST", "/secrets/create", {"Name": "kept", "Data": "eA=="})
    rng = random.Random(7)
    for _ in range(4):
        rotation = threading.Thread(target=rotate, args=(manager, unlock_keys))
        rotation.start()
        time.sleep(rng.uniform(0.0, 0.5))
        manager.kill()
        rotation.join()

        assert manager.start()["locked"]
        assert any(try_unlock(manager, key) for key in reversed(unlock_keys)), manager.log()
        wait_until(lambda: manager.request("GET", "/secrets").status == 200)
        assert [secret["Spec"]["Name"] for secret in manager.get("/secrets")] == ["kept"]


def rotate(manager: ManagerProcess, unlock_keys: list[str]) -> None:
    """Rotate the unlock key as the CLI does, and record the new key if the manager responds."""
    with suppress(OSError, http.client.HTTPException):
        swarm = manager.get("/swarm")
        target = f"/swarm/update?version={swarm['Version']['Index']}&rotateManagerUnlockKey=1"
        manager.request("POST", target, swarm["Spec"])
        unlock_keys.append(manager.get("/swarm/unlockkey")["UnlockKey"])


def try_unlock(manager: ManagerProcess, key: str) -> bool:
    """Return whether a key unlocks the manager; retry while attempts are rate-limited."""
    responses: list[ManagerResponse] = []

    def was_attempted() -> bool:
        responses.append(manager.request("POST", "/swarm/unlock", {"UnlockKey": key}))
        return responses[-1].status != 503

    wait_until(was_attempted)
    return responses[-1].status == 200
