"""Pebble, an ACME authority for tests, with a DNS server of its own.

Both run in a network namespace, or on this machine's loopback. The authority resolves every name
by that server, and fetches challenges from the address that the test sets.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import run
from tests.integration.node.node import wait_until

needs_pebble = pytest.mark.skipif(
    not (shutil.which("pebble") and shutil.which("curl")), reason="needs pebble and curl"
)

_ENVIRONMENT = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}


@dataclass
class Pebble:
    """The authority. `enter` is the command that enters its network namespace."""

    folder: Path
    address: str
    ports: Sequence[int]
    enter: Sequence[str] = ()
    challenge_port: int = 80
    _processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @property
    def directory(self) -> str:
        """The value for the label `skep.acme.directory`."""
        return f"https://{self.address}:{self.ports[0]}/dir"

    @property
    def directory_ca(self) -> Path:
        """The file with the certificate of the authority's own API."""
        return self.folder / "api.crt"

    @property
    def root(self) -> Path:
        """The file with the root of the certificates that it issues."""
        return self.folder / "root.crt"

    def start(self) -> None:
        """Start a new authority; all names resolve to its own address."""
        api, management, dns, dns_management = (f"{self.address}:{port}" for port in self.ports)
        if not self.directory_ca.exists():
            own = make_certificate(self.address)
            self.directory_ca.write_bytes(own.chain)
            (self.folder / "api.key").write_bytes(own.key)
        config = {
            "listenAddress": api,
            "managementListenAddress": management,
            "certificate": "api.crt",
            "privateKey": "api.key",
            "httpPort": self.challenge_port,
        }
        (self.folder / "config.json").write_text(json.dumps({"pebble": config}))
        self._spawn(
            *("pebble-challtestsrv", f"-dns01={dns}", f"-management={dns_management}"),
            *(f"-defaultIPv4={self.address}", "-defaultIPv6="),
            *("-http01=", "-https01=", "-tlsalpn01="),
        )
        self._spawn("pebble", "-config=config.json", f"-dnsserver={dns}")
        urls = (self.directory, f"http://{dns_management}/", f"https://{management}/roots/0")
        wait_until(lambda: all(self._curl(url, check=False) for url in urls), "pebble", 60)
        self.root.write_text(self._curl(urls[-1]))

    def stop(self) -> None:
        """End the authority, which forgets its accounts and orders."""
        while self._processes:
            process = self._processes.pop()
            process.kill()
            process.wait()

    def resolve(self, name: str, address: str) -> None:
        """Let the authority fetch the challenges of a name from this address."""
        url = f"http://{self.address}:{self.ports[3]}"
        self._curl(f"{url}/clear-a", "-d", json.dumps({"host": name}))
        self._curl(f"{url}/add-a", "-d", json.dumps({"host": name, "addresses": [address]}))

    def orders(self) -> int:
        """Return the number of orders so far."""
        return (self.folder / "pebble.log").read_text().count("Added order")

    def _spawn(self, *command: str) -> None:
        with (self.folder / f"{command[0]}.log").open("wb") as log:
            self._processes.append(
                subprocess.Popen(
                    [*self.enter, *command],
                    cwd=self.folder,
                    env={"PATH": os.environ["PATH"], **_ENVIRONMENT},
                    stdout=log,
                    stderr=log,
                )
            )

    def _curl(self, *arguments: str, check: bool = True) -> str:
        flags = ("-sS", "--noproxy", "*", "--max-time", "20", "--cacert", str(self.directory_ca))
        return run(*self.enter, "curl", *flags, *arguments, check=check)


@contextmanager
def pebble_on(host: Host) -> Iterator[Pebble]:
    """Run the authority in a host's network namespace."""
    enter = ("nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}")
    with _running(host.address, (14000, 15000, 8053, 8055), enter, 80) as pebble:
        yield pebble


@contextmanager
def pebble_on_loopback(challenge_port: int) -> Iterator[Pebble]:
    """Run the authority on free ports of this machine."""
    # No outgoing connection takes a port of this address before the authority listens on it.
    address = f"127.14.{os.getpid() >> 7 & 255}.{os.getpid() % 128 + 1}"
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((address, 0))) for _ in range(4)]
        ports = [each.getsockname()[1] for each in sockets]
    with _running(address, ports, (), challenge_port) as pebble:
        yield pebble


def use_pebble(manager: Host, pebble: Pebble) -> None:
    """Make the authority that of a cluster. Call it before any service asks for `acme`."""
    manager.docker("config", "create", "acme-ca", str(pebble.directory_ca))
    labels = f"skep.acme.directory={pebble.directory}", "skep.acme.ca=acme-ca"
    manager.skep("cluster", "label", *labels)


@contextmanager
def _running(
    address: str, ports: Sequence[int], enter: Sequence[str], challenge_port: int
) -> Iterator[Pebble]:
    with tempfile.TemporaryDirectory(prefix="pebble-") as folder:
        pebble = Pebble(Path(folder), address, ports, enter, challenge_port)
        try:
            pebble.start()
            yield pebble
        finally:
            pebble.stop()
