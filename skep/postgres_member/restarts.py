"""Restarts PostgreSQL in place, so that a lower limit applies (core/limits.py)."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence

from skep.postgres_member import etcd
from skep.postgres_member.calls import call_patroni
from skep.postgres_member.core.config import MemberConfig
from skep.postgres_member.core.formation import MemberReport
from skep.postgres_member.core.limits import (
    exceeds,
    is_restart_due,
    parse_control_limits,
    select_limits,
)
from skep.postgres_member.files import log
from skep.postgres_member.sql import RunQuery

_TIMEOUT_S = 60
_SERVER = "SELECT pg_postmaster_start_time()::text, count(*) FROM pg_prepared_xacts"


class LimitRestart:
    """Tries one restart, since a server that cannot start with the limits would fail each time."""

    def __init__(self, config: MemberConfig) -> None:
        self.is_needed = True  # the others wait until the server has been asked
        self._config = config
        self._start_time = self._tried_start_time = ""
        self._prepared_count = 0

    def inspect(self, query: RunQuery, limits: Mapping[str, int]) -> None:
        """Compare the running server with the declared limits."""
        running = select_limits(dict(query("SELECT name, setting FROM pg_settings")))
        [(self._start_time, self._prepared_count)] = query(_SERVER)
        self.is_needed = exceeds(running, limits)
        if not self.is_needed:
            self._tried_start_time = ""

    def run_if_due(self, own: MemberReport, peers: Sequence[MemberReport]) -> None:
        """Restart the server if it is this member's turn, and the restart would help."""
        has_tried = self._tried_start_time not in ("", self._start_time)
        if has_tried or not is_restart_due(own, peers) or not self._can_apply(own):
            return
        log("restarting PostgreSQL, to lower a limit")
        self._tried_start_time = self._start_time
        call_patroni("/restart", {"role": "primary" if own.is_primary else "replica"}, _TIMEOUT_S)

    def _can_apply(self, own: MemberReport) -> bool:
        shared = etcd.read_key("config") or {}
        if select_limits(shared["postgresql"]["parameters"]) != own.limits:
            return False
        if own.is_primary:  # a server does not start with more of them than its limit
            return self._prepared_count <= own.limits["max_prepared_transactions"]
        control = subprocess.check_output(
            ["pg_controldata", self._config.data_dir], env={**os.environ, "LC_ALL": "C"}, text=True
        )
        return not exceeds(parse_control_limits(control), own.limits)
