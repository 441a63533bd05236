"""One connection's failure does not reach another."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

from skep.pki.certificates import MANAGER_NAME
from skep.pki.ssl_context import build_client_context, create_cluster_context, load_credentials
from skep.transport.tls_sockets import close_tls_socket
from tests.rpc.servers import new_manager_credentials


def connect():
    """Return a server's non-blocking socket, and its client's."""
    credentials, (ours, theirs) = new_manager_credentials(), socket.socketpair()
    server, client = create_cluster_context(is_server=True), build_client_context(credentials)
    load_credentials(server, credentials)
    with ThreadPoolExecutor() as pool:
        peer = pool.submit(client.wrap_socket, theirs, server_hostname=MANAGER_NAME)
        accepted = server.wrap_socket(ours, server_side=True)
    accepted.settimeout(0)
    return accepted, peer.result()


def test_failed_write_does_not_fail_another_connections_read():
    (broken, gone), (sound, peer) = connect(), connect()
    gone.close()
    with pytest.raises((BrokenPipeError, ssl.SSLEOFError)):
        broken.write(b"x")

    close_tls_socket(broken)

    with sound, peer, pytest.raises(ssl.SSLWantReadError):
        sound.read(1)
