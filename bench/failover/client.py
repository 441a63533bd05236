"""A client of PostgreSQL in a network namespace."""

from __future__ import annotations

import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.integration.failover.group import PASSWORD, TIMEOUT_S
from tests.support.programs import require_program

_INSERT = "INSERT INTO entries (note) VALUES ('bench')"
_ATTEMPT_INTERVAL_S = 0.1
_OVERLAP_AFTER_S = 0.4
_ATTEMPT_TIMEOUT_S = 3.0


@dataclass(frozen=True)
class DatabaseClient:
    """Connects from `netns` to `address`, as the superuser."""

    netns: Path
    address: str

    def query(self, statement: str, timeout_s: float = TIMEOUT_S) -> str:
        """Return a statement's rows. Errors: RuntimeError, TimeoutExpired."""
        return self._run("psql", ["-XAtq", "-vON_ERROR_STOP=1"], statement, timeout_s).strip()

    def create_table(self) -> None:
        """Create the table for the writes."""
        self.query("CREATE TABLE entries (id bigserial PRIMARY KEY, note text)")

    def measure_commits_per_s(self, connections: int, duration_s: int) -> float:
        """Commit single rows as fast as possible, over connections that stay open."""
        flags = ["--no-vacuum", "--file=-", f"--client={connections}", f"--time={duration_s}"]
        output = self._run("pgbench", flags, _INSERT, duration_s + TIMEOUT_S)
        return float(re.findall(r"tps = ([\d.]+)", output)[0])

    def time_new_primary(self, cause: Callable[[], object]) -> float:
        """Return the time from the start of `cause` until another server acknowledges a write.

        Slow attempts overlap, since they may wait for the old primary. More would overload it.
        """
        write = f"{_INSERT} RETURNING inet_server_addr()"
        former, acknowledged_s = self.query(write), []

        def attempt() -> None:
            with suppress(RuntimeError, subprocess.TimeoutExpired):
                if self.query(write, _ATTEMPT_TIMEOUT_S) != former:
                    acknowledged_s.append(time.perf_counter())

        with ThreadPoolExecutor(2 * round(_ATTEMPT_TIMEOUT_S / _OVERLAP_AFTER_S)) as pool:
            start_s, caused = time.perf_counter(), pool.submit(cause)
            while not acknowledged_s:
                if caused.done():
                    caused.result()
                if time.perf_counter() > start_s + TIMEOUT_S:
                    raise TimeoutError("no other server acknowledges writes")
                wait([pool.submit(attempt)], _OVERLAP_AFTER_S)
                time.sleep(_ATTEMPT_INTERVAL_S)
        caused.result()
        return min(acknowledged_s) - start_s

    def _run(self, program: str, flags: list[str], script: str, timeout_s: float) -> str:
        result = subprocess.run(
            ["nsenter", f"--net={self.netns}", require_program(program, "postgresql"), *flags],
            env={"PGHOST": self.address, "PGUSER": "postgres", "PGPASSWORD": PASSWORD},
            input=script, capture_output=True, text=True, timeout=timeout_s, check=False,
        )  # fmt: skip
        if result.returncode:
            raise RuntimeError(f"{program}: {result.stderr}")
        return result.stdout
