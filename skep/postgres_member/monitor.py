"""Observes the member's Patroni and disk, and repairs the faults that Patroni leaves alone."""

from __future__ import annotations

import json
import re
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from skep.postgres_member import etcd, sql
from skep.postgres_member.calls import call_patroni, fetch_reports
from skep.postgres_member.core.config import RUN_DIR, STATE_DIR, MemberConfig
from skep.postgres_member.core.fence import LogEnd
from skep.postgres_member.core.formation import MemberReport
from skep.postgres_member.core.limits import select_limits
from skep.postgres_member.core.progress import ReplayProgress, is_known_not_to_stream
from skep.postgres_member.credentials import derive_password, derive_verifier
from skep.postgres_member.files import log, read_file, write_file
from skep.postgres_member.restarts import LimitRestart
from skep.postgres_member.settings import write_access_files

_STATUS_LIFETIME_S = 10
_PATRONI_TIMEOUT_S = 90
_DISK_TIMEOUT_S = 30
_STALLED_STANDBY_S = 30
_STALLED_START_S = 180
_MAX_SYNCED_LAG_BYTES = 16 << 20


class MemberMonitor:
    """The member's present state. The supervisor sets `volumes` and `settings`."""

    def __init__(self, config: MemberConfig, secret: bytes, volumes: MemberReport) -> None:
        self.config, self.volumes = config, volumes
        self.settings: dict[str, str] = {}
        self.password, self.verifier = derive_password(secret), derive_verifier(secret)
        self._status: dict[str, Any] = {}
        self._peers: Sequence[MemberReport] = ()
        self._progress = ReplayProgress()
        self._restart = LimitRestart(config)
        self._stalled_s = 0.0
        self._answered_s = self._written_s = self._checked_s = time.monotonic()

    def start(self) -> None:
        """Start a thread for each loop, so that a hung disk or peer delays no other."""
        for step, interval_s in ((self._poll, 0.5), (self._write_disk, 5), (self._repair, 3)):
            threading.Thread(target=_repeat, args=(step, interval_s), daemon=True).start()

    def set_running(self, *, is_running: bool) -> None:
        """Record that Patroni starts or has ended."""
        self._status, self._stalled_s = {}, 0.0
        self._answered_s = self._checked_s = time.monotonic()
        self.volumes = replace(self.volumes, is_running=is_running)

    def report(self) -> MemberReport:
        """Return the state of the volumes, with the role of the last poll."""
        now_s, status = time.monotonic(), self._read_status()
        wal = status.get("xlog", {})
        position = wal.get("location") or wal.get("replayed_location") or 0
        is_voter = status.get("quorum_standby") and status.get("replication_state") == "streaming"
        is_close = (self._read_primary_position() or 0) - position <= _MAX_SYNCED_LAG_BYTES
        timeline = status.get("timeline") or 0
        is_on_timeline = all(timeline >= peer.timeline for peer in self._peers if peer.is_primary)
        return replace(
            self.volumes,
            is_primary=bool(status.get("has_lock") and wal.get("location")),
            is_synced=bool(is_voter and is_close and is_on_timeline),
            is_disk_writable=now_s - self._written_s < _DISK_TIMEOUT_S,
            position=position,
            timeline=timeline,
            limits=select_limits(self.settings),
            exceeds_limits=self._restart.is_needed,
        )

    def measure_lag_bytes(self) -> int | None:
        """Return how far the replay trails the primary's last report; None if that is unknown."""
        own, primary = self.report().position, self._read_primary_position()
        return max(0, primary - own) if own and primary else None

    def read_log_end(self) -> LogEnd:
        """Return the end of the local log, also while Patroni does not answer."""
        with suppress(OSError, KeyError):
            return sql.read_log_end(self.config, self.settings["port"])
        # A server that refuses connections can still commit for the sessions that it has.
        sessions = re.compile(r"postgres: skep-member: (?!walsender )\S+ .*(\[local\]|\(\d+\))")
        return LogEnd(may_commit=any(map(sessions.match, _list_commands())))

    def explain_restart(self) -> str:
        """Return why etcd and Patroni must restart; "" if they need not."""
        if time.monotonic() - self._answered_s > _PATRONI_TIMEOUT_S:
            return "Patroni does not answer"
        own = self.report()
        successors = [peer for peer in self._peers if peer.is_synced and peer.is_disk_writable]
        if own.is_primary and not own.is_disk_writable and len(successors) == 2:
            return "the disk takes no writes, so another member must be the primary"
        return ""

    def _read_status(self) -> dict[str, Any]:
        return self._status if time.monotonic() - self._answered_s < _STATUS_LIFETIME_S else {}

    def _read_primary_position(self) -> int | None:
        return next((peer.position for peer in self._peers if peer.is_primary), None)

    def _poll(self) -> None:
        if not self.volumes.is_running:
            return
        with suppress(OSError, ValueError):
            code, text = call_patroni("/primary", timeout_s=_STATUS_LIFETIME_S)
            self._status = {**json.loads(text), "has_lock": code == 200}
            self._answered_s = time.monotonic()
        own, standbys = self.report(), self._status.get("replication", ())
        states = [
            row["sync_state"]
            for row in standbys
            if row["application_name"].startswith("skep_member_")
        ]
        if own.is_synced or (own.is_primary and "quorum" in states):
            Path(RUN_DIR, "ready").touch()

    def _write_disk(self) -> None:
        write_file(Path(STATE_DIR, "disk-check"), "\n" * 8192)
        self._written_s = time.monotonic()

    def _repair(self) -> None:
        if not self.volumes.is_running:
            return
        self._peers = fetch_reports(self.config)
        own = self.report()
        self._repair_standby(own)
        if write_access_files(self.settings):
            subprocess.run(
                ["pg_ctl", "reload", "-D", self.config.data_dir], capture_output=True, check=False
            )
        if not own.position:
            return
        with sql.connect(self.settings["port"]) as query:
            sql.reset_unsafe_settings(query)
            if own.is_primary:
                sql.repair_password(query, self.verifier)
            self._restart.inspect(query, own.limits)
        self._restart.run_if_due(self.report(), self._peers)
        # A new leader of etcd renews all leases, which would prolong a dead primary's lock.
        standbys = [peer.slot for peer in self._peers if peer.is_synced and peer.is_disk_writable]
        if own.is_primary and standbys:
            etcd.hand_over_leadership(self.config, standbys[0])

    def _repair_standby(self, own: MemberReport) -> None:
        """Clone again if the primary is within reach, but the standby cannot follow it."""
        status, now_s = self._read_status(), time.monotonic()
        elapsed_s, self._checked_s = now_s - self._checked_s, now_s
        if status.get("pending_restart") and status.get("xlog", {}).get("paused"):
            call_patroni("/restart", {"role": "replica"}, 60)  # the primary has raised a limit
        primary = next((peer for peer in self._peers if peer.is_primary), None)
        # A standby that cannot follow also streams, for a moment in each attempt.
        is_current = own.is_primary or (own.is_synced and not self.measure_lag_bytes())
        if not primary or is_current or not own.is_disk_writable:
            self._progress, self._stalled_s = ReplayProgress(), 0.0
        elif self._is_progressing(own):
            self._stalled_s = 0.0
        elif is_known_not_to_stream(status):
            timeout_s = _STALLED_STANDBY_S if own.position else _STALLED_START_S
            self._count_stall(primary, elapsed_s, timeout_s)

    def _count_stall(self, primary: MemberReport, elapsed_s: float, timeout_s: float) -> None:
        # If the login fails, a clone would too, and the count starts again.
        stalled_s, self._stalled_s = self._stalled_s + elapsed_s, 0.0
        host = self.config.format_host(primary.slot)
        with sql.connect(
            self.settings["port"], host, password=self.password, replication="database"
        ):
            pass
        if stalled_s < timeout_s:
            self._stalled_s = stalled_s
        else:
            log(f"this standby cannot follow member {primary.slot}, and clones it again")
            call_patroni("/reinitialize", {"force": True}, 30)

    def _is_progressing(self, own: MemberReport) -> bool:
        commands = "\n".join(_list_commands())
        segments = re.findall(r"startup (?:recovering|waiting for) ([0-9A-F]{24})", commands)
        if re.search(r"postgres --single|postgres_member (clone|rewind)", commands):
            self._progress = ReplayProgress()
            return True
        received = self._status.get("xlog", {}).get("received_location") or 0
        sample = ReplayProgress(received, own.position, max(segments, default=""))
        former, self._progress = self._progress, self._progress.advance(sample)
        return self._progress != former


def _list_commands() -> list[str]:
    pids = (path for path in Path("/proc").iterdir() if path.name.isdecimal())
    return [read_file(pid / "cmdline").replace("\0", " ") for pid in pids]


def _repeat(step: Callable[[], None], interval_s: float) -> None:
    last_error = ""
    while True:
        try:
            step()
            last_error = ""
        except Exception as error:  # a failed step must not end the loop
            if repr(error) != last_error:
                log(last_error := repr(error))
        time.sleep(interval_s)
