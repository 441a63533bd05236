"""The holder and its server as real processes, with sockets on loopback."""

import os
import socket
import sys
from contextlib import ExitStack

import pytest

from engine.adapters.worker_launcher import find_package_path, worker_command
from engine.networks.core.dns import DnsEntry, DnsView
from engine.standby import holder, link, messages
from engine.standby.snapshot import ResolverSnapshot, StandbySnapshot, write_snapshot
from tests.integration.node.dns_client import build_query

SERVER = worker_command("standby-server", find_package_path("msgspec", "structlog"))
ADDRESS = "10.0.0.1"


class Daemon:
    """Hands a resolver to a holder, and then answers nothing. A directory is the namespace."""

    def __init__(self, directory, stack):
        self.path, self.namespace = directory / "standby.sock", str(directory)
        self.connection = stack.enter_context(link.start_holder(self.path, ""))
        stack.callback(link.unlink_holder_socket, self.path)
        self.client = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        self.client.settimeout(30)
        self.snapshot = StandbySnapshot(
            resolvers={self.namespace: ResolverSnapshot(DnsView(networks=(("n", "front"),)))},
            entries={"n/db": {"n": DnsEntry(("db",), ADDRESS)}},
        )

    def hand_over(self, command=SERVER):
        descriptor = write_snapshot(self.snapshot)
        messages.send(self.connection, ["a verb of a later release"], (descriptor,))
        messages.send(self.connection, [messages.SNAPSHOT], (descriptor,))
        os.close(descriptor)
        with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.socket() as tcp:
            udp.bind(("127.0.0.1", 0))
            tcp.bind(("127.0.0.1", 0))
            tcp.listen()
            self.client.connect(udp.getsockname())
            words = [messages.HOLD, self.namespace, messages.read_inode(self.namespace)]
            messages.send(self.connection, words, (udp.fileno(), tcp.fileno()))
        messages.send(self.connection, [messages.COMMAND, *command])
        messages.send(self.connection, [messages.PONG])


@pytest.fixture
def daemon(tmp_path):
    with ExitStack() as stack:
        yield Daemon(tmp_path, stack)


@pytest.mark.parametrize("has_exited", [True, False], ids=["exited", "frozen"])
def test_query_is_answered_without_the_daemon(daemon, has_exited):
    daemon.hand_over()
    if has_exited:
        daemon.connection.close()

    daemon.client.send(build_query("db"))

    assert socket.inet_ntoa(daemon.client.recv(512)[-4:]) == ADDRESS


def test_next_daemon_gets_the_names_and_the_query_that_a_broken_server_left(daemon):
    daemon.hand_over([sys.executable + "-missing"])
    daemon.connection.close()
    daemon.client.send(build_query("db"))

    connection, inheritance = link.adopt_holder(daemon.path)

    udp, tcp = inheritance.sockets[daemon.namespace]
    with connection, udp, tcp:
        assert (inheritance.snapshot, udp.recv(512)) == (daemon.snapshot, build_query("db"))


def test_server_that_keeps_exiting_starts_ever_later():
    server, now_s, start_times_s = holder._Server(), 0, []
    server.command = [sys.executable + "-missing"]

    for now_s in range(50):
        server.check(now_s)
        if server.may_start(now_s):
            server.start(0, {})
            start_times_s.append(now_s)
    server.stop_for_takeover()

    assert (start_times_s, server.may_start(now_s)) == ([0, 1, 3, 6, 11, 20, 37], True)


def test_only_the_owner_may_connect(daemon):
    assert daemon.path.stat().st_mode & 0o777 == 0o600


def test_socket_file_of_a_dead_holder_is_removed(tmp_path):
    (tmp_path / "standby.sock").touch()

    assert (link.adopt_holder(tmp_path / "standby.sock"), list(tmp_path.iterdir())) == (None, [])
