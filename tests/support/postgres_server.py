"""The real PostgreSQL, on loopback or on the LAN of a test cluster."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.lan import Lan, run
from tests.support.programs import require_program
from tests.support.vault_server import VaultServer, choose_server_address
from tests.support.waiting import wait_until

ADMIN_PASSWORD = "admin-password"
# PostgreSQL refuses to run as root. A user namespace keeps the access to the checkout.
_AS_NOBODY = ("unshare", "--map-user=65534", "--map-group=65534") if os.geteuid() == 0 else ()


@dataclass
class PostgresServer:
    """A server with the administrator `postgres`. Connections over TCP need a password."""

    work_dir: Path
    ip: str
    port: int

    def query(self, sql: str, database: str = "postgres", *, check: bool = True) -> str:
        """Run SQL as the administrator; return the rows, a line each."""
        target = ("-h", str(self.work_dir), "-p", str(self.port), "-U", "postgres", database)
        psql = str(require_program("psql", "postgresql"))
        return run(psql, "-XAtq", *target, "-c", sql, check=check).strip()

    def list_vault_users(self) -> list[str]:
        """Return the users that Vault has created and not yet dropped."""
        return self.query("select rolname from pg_roles where rolname like 'v-%'").split()

    def add_to_vault(self, vault: VaultServer, role: str, **settings: object) -> None:
        """Let Vault create users at `database/creds/ROLE`; `settings` are those of the role."""
        if "database/" not in vault.read("sys/mounts"):
            vault.mount("database")
            vault.write(
                "database/config/postgres",
                plugin_name="postgresql-database-plugin",
                connection_url="postgresql://{{username}}:{{password}}@"
                f"{self.ip}:{self.port}/postgres?sslmode=disable",
                username="postgres",
                password=ADMIN_PASSWORD,
                allowed_roles="*",
            )
        create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
        vault.write(
            f"database/roles/{role}", db_name="postgres", creation_statements=[create], **settings
        )


@contextmanager
def run_postgres(lan: Lan | None = None) -> Iterator[PostgresServer]:
    """Run an empty PostgreSQL on a LAN (`swarm[0].network`), or else on loopback."""
    programs = require_program("postgres", "postgresql").parent
    ip, port, enter = choose_server_address(lan, 5432)
    with tempfile.TemporaryDirectory(prefix="postgres-") as work_dir:
        server, data = PostgresServer(Path(work_dir), ip, port), f"{work_dir}/data"
        run(*_AS_NOBODY, f"{programs}/initdb", "-N", "--no-locale", "-U", "postgres", data)
        Path(data, "pg_hba.conf").write_text(
            "local all all trust\nhost all all all scram-sha-256\n"
        )
        flags = ("-F", "-D", data, "-k", work_dir, "-h", ip, "-p", str(port))
        with (server.work_dir / "postgres.log").open("wb") as log:
            process = subprocess.Popen(
                [*enter, *_AS_NOBODY, programs / "postgres", *flags], stdout=log, stderr=log
            )
        try:
            wait_until(lambda: server.query("select 1", check=False) == "1", "PostgreSQL", 90)
            server.query(f"alter role postgres password '{ADMIN_PASSWORD}'")
            yield server
        finally:
            process.send_signal(signal.SIGQUIT)  # unlike SIGKILL, it also ends the children
            process.wait()
