"""Brings the member into its group, and runs etcd and Patroni until the task stops."""

from __future__ import annotations

import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from skep.postgres_member import etcd, seed
from skep.postgres_member.calls import call_member, fetch_reports
from skep.postgres_member.core.config import (
    LOCAL_SETTINGS,
    RUN_DIR,
    STATE_DIR,
    MemberConfig,
    format_socket_directories,
    make_group_config,
    make_patroni_config,
)
from skep.postgres_member.core.formation import SLOTS, MemberReport, StartAction, decide_start
from skep.postgres_member.core.options import Refusal
from skep.postgres_member.data_directory import DataDirectory
from skep.postgres_member.files import log, read_file, write_file
from skep.postgres_member.monitor import MemberMonitor
from skep.postgres_member.servers import start_servers
from skep.postgres_member.settings import (
    load_settings,
    read_major,
    write_access_files,
    write_base_files,
)

_RECORD = Path(STATE_DIR, "member.json")
_ETCD_TIMEOUT_S = 30
_ETCD_ATTEMPTS = 3
_PATRONI_STOP_S = 45
_MAX_BACKOFF_S = 5.0


class MemberSupervisor:
    """Restarts its processes itself, since a new task would need the managers."""

    def __init__(
        self,
        config: MemberConfig,
        secret: bytes,
        environment: Mapping[str, str],
        stop: threading.Event,
    ) -> None:
        self._config, self._environment, self._stop = config, environment, stop
        self._data = DataDirectory(config.data_dir)
        self._monitor = MemberMonitor(config, secret, self._inspect_volumes())
        self._etcd_failures = 0
        self._last_message = ""

    def run(self) -> None:
        """Run until `stop` is set."""
        write_base_files(self._config)
        self._monitor.settings = load_settings(self._config)
        self._monitor.start()
        start_servers(self._monitor)
        delay_s = 0.0
        while not self._stop.wait(delay_s):
            try:
                self._attempt()
                delay_s = 0.5
            except (OSError, subprocess.SubprocessError) as error:
                self._log_once(f"trying again: {error}")
                delay_s = min(delay_s + 0.5, _MAX_BACKOFF_S)
        if self._config.slot == 1 and self._data.has_data():
            self._data.release()

    def _inspect_volumes(self) -> MemberReport:
        config, data = self._config, self._data
        data.recover()
        data.check_version(read_major())
        record = json.loads(read_file(_RECORD) or "{}")
        is_outdated = record.get("generation", config.generation) < config.generation
        group = record.get("group", "") if etcd.has_state() and not is_outdated else ""
        if group and record["service"] != config.service:
            raise Refusal(
                f"these volumes belong to the service {record['service']}. Restore that name, "
                "and rename the database as a single server"
            )
        return MemberReport(
            slot=config.slot,
            major=read_major(),
            generation=config.generation,
            group=group,
            has_data=data.has_data(),
            is_plain=data.is_plain(),
            is_stale=is_outdated and config.slot != 1 and not data.is_plain(),
        )

    def _attempt(self) -> None:
        own = self._monitor.volumes = self._inspect_volumes()
        peers = fetch_reports(self._config)
        action, reason = decide_start(own, peers)
        if action is StartAction.WAIT:
            self._log_once(f"waiting: {reason}")
            return
        running = [peer for peer in peers if peer.is_running]
        slots: Sequence[int] = SLOTS
        if action is StartAction.SEED:
            self._seed()
            slots = [own.slot]
        elif action is StartAction.JOIN:
            self._set_data_aside(own)
            slots = self._join(running[0])
        elif self._is_etcd_broken(running):
            self._etcd_failures = 0
            slots = self._join(running[0])
        command = etcd.make_command(self._config, self._monitor.volumes.group, slots)
        # etcd obeys many variables, such as HTTPS_PROXY, that are meant for other programs.
        with _run_process(command, {"PATH": os.environ["PATH"]}, stop_timeout_s=5) as etcd_process:
            if not self._wait_for_vote(etcd_process):
                return
            if action is StartAction.SEED:
                # Until here, a crash leaves the data plain, and the member seeds again.
                self._data.adopt()
                self._monitor.volumes = self._inspect_volumes()
            self._run_patroni(etcd_process)

    def _is_etcd_broken(self, running: Sequence[MemberReport]) -> bool:
        own = self._monitor.report()
        are_others_running = [peer.group for peer in running] == [own.group] * 2
        return self._etcd_failures >= _ETCD_ATTEMPTS and own.is_disk_writable and are_others_running

    def _seed(self) -> None:
        log("founding the group")
        if not self._data.has_data():
            if self._environment.get("SKEP_GROUP_HAS_DATA"):
                raise Refusal(
                    "the group has had a database, but no member has it now: restore a backup "
                    "with `skep volume restore`"
                )
            seed.initialize(self._config, self._data, self._environment, self._stop)
            self._monitor.settings = load_settings(self._config)
        seed.prepare(self._data, self._monitor.verifier)
        self._enter_group(secrets.token_hex(16))

    def _set_data_aside(self, own: MemberReport) -> None:
        if not own.has_data:
            return
        if not self._data.keep_copy("replaced") and not own.is_stale:
            raise Refusal(
                "this member has data of unknown origin, and no space to keep a copy: "
                "give it empty volumes"
            )
        with self._data.rewriting():
            self._data.clear()

    def _join(self, peer: MemberReport) -> list[int]:
        request = {"group": peer.group, "slot": self._config.slot}
        slots: list[int] = call_member(self._config, peer.slot, "admit", request, 20)
        log("joining the group")
        self._enter_group(peer.group)
        return slots

    def _enter_group(self, group: str) -> None:
        etcd.discard_state()
        record = {
            "group": group,
            "generation": self._config.generation,
            "service": self._config.service,
        }
        write_file(_RECORD, json.dumps(record))
        self._monitor.volumes = replace(self._inspect_volumes(), group=group)

    def _wait_for_vote(self, process: subprocess.Popen[bytes]) -> bool:
        """Wait until etcd is a voter in a quorum; return False if the task stops first."""
        request = {"group": self._monitor.volumes.group, "slot": self._config.slot}
        deadline_s = time.monotonic() + _ETCD_TIMEOUT_S
        while not self._stop.wait(0.2):
            with suppress(OSError):
                etcd.read_key("config")
                self._etcd_failures = 0
                return True
            running = [peer for peer in fetch_reports(self._config) if peer.is_running]
            if process.poll() is not None or time.monotonic() > deadline_s:
                self._etcd_failures += bool(running)
                raise ConnectionError(
                    "etcd has no quorum; it needs two members that reach each other and have the "
                    "same secret"
                )
            for peer in running[:1]:
                with suppress(OSError):
                    call_member(self._config, peer.slot, "promote", request)
        return False

    def _run_patroni(self, etcd_process: subprocess.Popen[bytes]) -> None:
        settings, path = self._monitor.settings, Path(RUN_DIR, "patroni.json")
        if self._data.has_data():
            self._data.mark()  # clones and rewinds copy the primary's mark
            self._data.restore_signal()
            etcd.write_key("config", make_group_config(settings))
        write_access_files(settings)
        _remove_socket_locks(settings)
        password, address = self._monitor.password, _find_own_address(self._config)
        write_file(path, json.dumps(make_patroni_config(self._config, settings, password, address)))
        self._monitor.set_running(is_running=True)
        self._last_message = ""
        try:
            # Patroni hands its variables on to PostgreSQL, whose extensions and commands need them.
            command = [sys.executable, "-B", "-m", "patroni", str(path)]
            with _run_process(command, os.environ, _PATRONI_STOP_S) as patroni:
                log(f"stopping: {self._watch({'etcd': etcd_process, 'Patroni': patroni})}")
                if not self._monitor.report().is_disk_writable:
                    patroni.kill()  # a clean shutdown would wait for the disk
        finally:
            self._monitor.set_running(is_running=False)
            seed.stop_server(self._data)

    def _watch(self, processes: Mapping[str, subprocess.Popen[bytes]]) -> str:
        """Wait until the processes must stop, and return the reason."""
        awaits_clone = not self._monitor.volumes.has_data
        while not self._stop.wait(0.5):
            for name, process in processes.items():
                if process.poll() is not None:
                    return f"{name} has exited with {process.returncode}"
            if reason := self._monitor.explain_restart():
                return reason
            if awaits_clone and self._data.has_data():
                awaits_clone = False
                self._monitor.volumes = replace(self._monitor.volumes, has_data=True)
                former, self._monitor.settings = self._monitor.settings, load_settings(self._config)
                if any(former[name] != self._monitor.settings[name] for name in LOCAL_SETTINGS):
                    return "the clone has brought another port or other paths"
        return "the task ends"

    def _log_once(self, message: str) -> None:
        if message != self._last_message:
            log(message)
        self._last_message = message


def _remove_socket_locks(settings: Mapping[str, str]) -> None:
    """Remove the locks of a killed server. PostgreSQL does not start while their pid is in use."""
    for folder in format_socket_directories(settings).split(","):
        if path := folder.strip(' "'):
            Path(path, f".s.PGSQL.{settings['port']}.lock").unlink(missing_ok=True)


def _find_own_address(config: MemberConfig) -> str:
    """Return the address of the slot's name. This fails while the name leads to a former task."""
    with socket.socket() as trial:
        trial.bind((config.format_host(config.slot), 0))
        return str(trial.getsockname()[0])


@contextmanager
def _run_process(
    command: Sequence[str], environment: Mapping[str, str], stop_timeout_s: float
) -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen(command, env=environment, start_new_session=True)
    try:
        yield process
    finally:
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(stop_timeout_s)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
