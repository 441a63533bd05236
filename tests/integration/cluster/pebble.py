"""Pebble, an ACME CA for tests, with its own DNS server.

Both run in a network namespace, or on this machine's loopback. The CA resolves every name
through that server, and fetches challenges from the address that the test sets.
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
from tests.support.waiting import wait_until

needs_pebble = pytest.mark.skipif(
    not (shutil.which("pebble") and shutil.which("curl")), reason="needs pebble and curl"
)

_ENVIRONMENT = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}


@dataclass
class Pebble:
    """A Pebble CA. `enter` is the command that enters its network namespace.

    name_server: the address and port of a DNS server to ask in place of its own.
    """

    work_dir: Path
    address: str
    ports: Sequence[int]
    enter: Sequence[str] = ()
    challenge_port: int = 80
    name_server: str = ""
    _processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @property
    def directory(self) -> str:
        """The value for the label `skep.acme.directory`."""
        return f"https://{self.address}:{self.ports[0]}/dir"

    @property
    def directory_ca(self) -> Path:
        """The file with the certificate of the CA's own API."""
        return self.work_dir / "api.crt"

    @property
    def root(self) -> Path:
        """The file with the root of the certificates that it issues."""
        return self.work_dir / "root.crt"

    def start(self) -> None:
        """Start a new CA; all names resolve to its own address."""
        api, management, dns, dns_management = (f"{self.address}:{port}" for port in self.ports)
        if not self.directory_ca.exists():
            certificate = make_certificate(self.address)
            self.directory_ca.write_bytes(certificate.chain)
            (self.work_dir / "api.key").write_bytes(certificate.key)
        config = {
            "listenAddress": api,
            "managementListenAddress": management,
            "certificate": "api.crt",
            "privateKey": "api.key",
            "httpPort": self.challenge_port,
        }
        (self.work_dir / "config.json").write_text(json.dumps({"pebble": config}))
        self._spawn(
            *("pebble-challtestsrv", f"-dns01={dns}", f"-management={dns_management}"),
            *(f"-defaultIPv4={self.address}", "-defaultIPv6="),
            *("-http01=", "-https01=", "-tlsalpn01="),
        )
        self._spawn("pebble", "-config=config.json", f"-dnsserver={self.name_server or dns}")
        urls = (self.directory, f"http://{dns_management}/", f"https://{management}/roots/0")
        wait_until(lambda: all(self._curl(url, check=False) for url in urls), "pebble", 60)
        self.root.write_text(self._curl(urls[-1]))

    def stop(self) -> None:
        """Stop the CA, which forgets its accounts and orders."""
        while self._processes:
            process = self._processes.pop()
            process.kill()
            process.wait()

    def resolve(self, name: str, address: str) -> None:
        """Let the CA fetch the challenges of a name from this address."""
        url = f"http://{self.address}:{self.ports[3]}"
        self._curl(f"{url}/clear-a", "-d", json.dumps({"host": name}))
        self._curl(f"{url}/add-a", "-d", json.dumps({"host": name, "addresses": [address]}))

    def orders(self) -> int:
        """Return the number of orders so far."""
        return (self.work_dir / "pebble.log").read_text().count("Added order")

    def _spawn(self, *command: str) -> None:
        with (self.work_dir / f"{command[0]}.log").open("wb") as log:
            self._processes.append(
                subprocess.Popen(
                    [*self.enter, *command],
                    cwd=self.work_dir,
                    env={"PATH": os.environ["PATH"], **_ENVIRONMENT},
                    stdout=log,
                    stderr=log,
                )
            )

    def _curl(self, *arguments: str, check: bool = True) -> str:
        flags = ("-sS", "--noproxy", "*", "--max-time", "20", "--cacert", str(self.directory_ca))
        return run(*self.enter, "curl", *flags, *arguments, check=check)


@contextmanager
def pebble_on(host: Host, name_server: str = "") -> Iterator[Pebble]:
    """Run the CA in a host's network namespace."""
    enter = ("nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}")
    with pebble_at(host.address, enter, name_server) as pebble:
        yield pebble


@contextmanager
def pebble_at(address: str, enter: Sequence[str], name_server: str = "") -> Iterator[Pebble]:
    """Run the CA at an address of the network namespace that the command `enter` enters."""
    with _run_pebble(address, (14000, 15000, 8053, 8055), enter, 80, name_server) as pebble:
        yield pebble


@contextmanager
def pebble_on_loopback(challenge_port: int, name_server: str = "") -> Iterator[Pebble]:
    """Run the CA on free ports of this machine."""
    # No outgoing connection takes a port of this address before the CA listens on it.
    address = f"127.14.{os.getpid() >> 7 & 255}.{os.getpid() % 128 + 1}"
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((address, 0))) for _ in range(4)]
        ports = [sock.getsockname()[1] for sock in sockets]
    with _run_pebble(address, ports, (), challenge_port, name_server) as pebble:
        yield pebble


def use_pebble(manager: Host, pebble: Pebble) -> None:
    """Configure a cluster to use this CA. Call it before any service asks for `acme`."""
    manager.docker("config", "create", "acme-ca", str(pebble.directory_ca))
    labels = f"skep.acme.directory={pebble.directory}", "skep.acme.ca=acme-ca"
    manager.skep("cluster", "label", *labels)


@contextmanager
def _run_pebble(
    address: str, ports: Sequence[int], enter: Sequence[str], challenge_port: int, name_server: str
) -> Iterator[Pebble]:
    with tempfile.TemporaryDirectory(prefix="pebble-") as work_dir:
        pebble = Pebble(Path(work_dir), address, ports, enter, challenge_port, name_server)
        try:
            pebble.start()
            yield pebble
        finally:
            pebble.stop()
