"""The manual's openssl commands give certificates that strict clients and servers accept."""

from __future__ import annotations

import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.manual.pages import example


@pytest.mark.parametrize("host", ["node1", "192.0.2.11"])
def test_server_and_client_verify_each_other(tmp_path: Path, host: str) -> None:
    script = (
        example("tls.md", "ca")
        + example("tls.md", "server-certificate")
        + example("tls.md", "client-certificate")
    )
    subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True, capture_output=True)
    server, client = (
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
    )
    server.load_cert_chain(tmp_path / "server.pem", tmp_path / "server-key.pem")
    client.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    for context in (server, client):
        context.load_verify_locations(tmp_path / "ca.pem")
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    near, far = socket.socketpair()

    with near, far, ThreadPoolExecutor() as pool:
        accepting = pool.submit(server.wrap_socket, far, server_side=True)
        with client.wrap_socket(near, server_hostname=host), accepting.result() as accepted:
            subject = accepted.getpeercert()["subject"]

    assert subject == ((("commonName", "ci"),),)
