"""Real name servers for tests: Knot with a secondary, and PowerDNS with its API.

Each zone has a wildcard CNAME, which also answers for the challenge name until that has a value.
"""

from __future__ import annotations

import os
import shutil
import socket
import sqlite3
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.fakes.dns_zones import APEX, CHALLENGE, TOKEN, WILDCARD, format_zone
from tests.integration.cluster.lan import run
from tests.support.waiting import wait_until

_KNOTD, _KNOTC, _PDNS = (
    shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
    for name in ("knotd", "knotc", "pdns_server")
)
_PDNS_SCHEMA = Path("/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql")
needs_knot = pytest.mark.skipif(not _KNOTD, reason="needs knot")
needs_powerdns = pytest.mark.skipif(
    not (_PDNS and _PDNS_SCHEMA.exists()), reason="needs pdns-server and pdns-backend-sqlite3"
)

KEY_SECRET = "c2tlcC10ZXN0LWtleS1za2VwLXRlc3Qta2V5LTAxMjM="
_SOA = "ns.example.com. admin.example.com. 1 86400 86400 604800 60"
_KNOT_CONFIG = """\
server:
  rundir: {folder}
  listen: {address}@{port}
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: {folder}
key:
  - id: skep
    algorithm: hmac-sha256
    secret: {secret}
remote:
  - id: primary
    address: {address}@{primary_port}
    key: skep
acl:
  - id: skep
    key: skep
    action: [update, transfer]
zone:
  - domain: example.com
    storage: {folder}
    {role}
"""


@dataclass
class Knot:
    """A Knot server for example.com. A secondary lags until `refresh` is called."""

    folder: Path
    endpoint: str

    def format_zone(self, secret: str = KEY_SECRET, **keys: object) -> bytes:
        """Return the secret that lets Skep update the zone."""
        options = {"server": self.endpoint, "key_name": "skep", "key_secret": secret}
        return format_zone(options, provider="rfc2136", **{"name_servers": [self.endpoint]} | keys)

    def list_values(self) -> set[str]:
        """Return all TXT values of the zone."""
        lines = self.control("zone-read").splitlines()
        return {line.split('"')[1] for line in lines if " TXT " in line}

    def add(self, name: str, kind: str, content: str) -> None:
        """Add a record, as another user of the zone."""
        self.control("zone-begin")
        self.control("zone-set", f"{name}.", "60", kind, content)
        self.control("zone-commit")

    def refresh(self) -> None:
        """Let a secondary catch up."""
        self.control("zone-refresh")

    def control(self, action: str, *arguments: str, check: bool = True) -> str:
        """Run an action of knotc on the zone."""
        path = str(self.folder / "knot.sock")
        return run(_KNOTC, "-b", "-s", path, action, "example.com", *arguments, check=check)


@dataclass
class PowerDns:
    """A PowerDNS server. Its zone is APEX, which no list of public suffixes would guess."""

    database: Path
    endpoint: str
    api: str

    def format_zone(self, secret: str = TOKEN, **keys: object) -> bytes:
        """Return the secret that lets Skep update the zone."""
        defaults = {"name": APEX, "provider": "powerdns", "name_servers": [self.endpoint]}
        return format_zone({"pdns_server": self.api, "auth_token": secret}, **defaults | keys)

    def list_values(self) -> set[str]:
        """Return all TXT values of the zone."""
        with closing(sqlite3.connect(self.database)) as database:
            rows = database.execute("SELECT content FROM records WHERE type = 'TXT'")
            return {content.strip('"') for (content,) in rows}

    def add(self, name: str, kind: str, content: str) -> None:
        """Add a record, as another user of the zone."""
        with closing(sqlite3.connect(self.database)) as database, database:
            database.execute(
                "INSERT INTO records (domain_id, name, type, content, ttl) VALUES (1, ?, ?, ?, 60)",
                (name, kind, content),
            )


def add_foreign_value(server: Knot | PowerDns) -> set[str]:
    """Add another ACME client's value under the challenge name, and return it."""
    server.add(CHALLENGE, "TXT", '"foreign"')
    return {"foreign"}


@contextmanager
def knot_at(
    address: str, port: int, enter: Sequence[str] = (), primary_port: int = 0
) -> Iterator[Knot]:
    """Run Knot in the namespaces that the command `enter` enters."""
    with tempfile.TemporaryDirectory(prefix="knot-") as name:
        folder = Path(name)
        config = _KNOT_CONFIG.format(
            folder=folder,
            address=address,
            port=port,
            secret=KEY_SECRET,
            primary_port=primary_port or port,
            role="master: primary" if primary_port else "acl: skep",
        )
        (folder / "knot.conf").write_text(config)
        if not primary_port:
            records = f"@ SOA {_SOA}\n@ NS ns\nns A {address}\n{WILDCARD}. CNAME ns\n"
            (folder / "example.com.zone").write_text(records)
        knot = Knot(folder, f"{address}:{port}")
        with _run_server(*enter, _KNOTD, "-c", str(folder / "knot.conf")):
            wait_until(lambda: " SOA " in knot.control("zone-read", check=False), "knot", 60)
            yield knot


@contextmanager
def knot_on_loopback() -> Iterator[Knot]:
    """Run a primary on a free port."""
    address, port, _ = find_free_ports()
    with knot_at(address, port) as knot:
        yield knot


@contextmanager
def powerdns_on_loopback() -> Iterator[PowerDns]:
    """Run PowerDNS on free ports."""
    address, port, api_port = find_free_ports()
    with tempfile.TemporaryDirectory(prefix="pdns-") as folder:
        server = PowerDns(Path(folder, "db"), f"{address}:{port}", f"http://{address}:{api_port}")
        with closing(sqlite3.connect(server.database)) as database, database:
            database.executescript(_PDNS_SCHEMA.read_text())
            database.execute("INSERT INTO domains (name, type) VALUES (?, 'NATIVE')", (APEX,))
        server.add(APEX, "SOA", _SOA)
        server.add(WILDCARD, "CNAME", APEX)
        with _run_server(
            *(_PDNS, "--no-config", f"--socket-dir={folder}", "--disable-syslog"),
            *("--launch=gsqlite3", f"--gsqlite3-database={server.database}"),
            *(f"--local-address={address}", f"--local-port={port}", "--security-poll-suffix="),
            *("--api", f"--api-key={TOKEN}", "--webserver-allow-from=127.0.0.0/8"),
            *(f"--webserver-address={address}", f"--webserver-port={api_port}"),
        ):
            curl = "curl", "-s", "--noproxy", "*", "--max-time", "10", f"{server.api}/api"
            wait_until(lambda: run(*curl, check=False), "PowerDNS", 60)
            yield server


def find_free_ports() -> tuple[str, int, int]:
    """Return a loopback address that no outgoing connection uses, and two of its free ports."""
    address = f"127.15.{os.getpid() >> 7 & 255}.{os.getpid() % 128 + 1}"
    with ExitStack() as stack:
        first, second = (stack.enter_context(socket.create_server((address, 0))) for _ in range(2))
        return address, first.getsockname()[1], second.getsockname()[1]


@contextmanager
def _run_server(*command: str) -> Iterator[None]:
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.kill()
