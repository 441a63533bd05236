"""The commands that Patroni, the managers and users run in a member's container."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Sequence

from skep.postgres_member.calls import call_patroni, fetch_reports
from skep.postgres_member.core.config import MemberConfig, format_name
from skep.postgres_member.core.formation import SLOTS
from skep.postgres_member.core.options import Refusal
from skep.postgres_member.data_directory import DataDirectory
from skep.postgres_member.settings import read_settings, write_access_files

_SWITCHOVER_TIMEOUT_S = 25


def print_status(config: MemberConfig, _arguments: Sequence[str]) -> None:
    """Print each member's role."""
    roles = dict.fromkeys(SLOTS, "unreachable")
    for report in fetch_reports(config, SLOTS):
        states = {
            "primary": report.is_primary,
            "synced": report.is_synced,
            "behind": report.is_running,
        }
        roles[report.slot] = next((name for name, holds in states.items() if holds), "waiting")
    sys.stdout.writelines(f"{config.format_host(slot)} {role}\n" for slot, role in roles.items())


def switch_over(config: MemberConfig, arguments: Sequence[str]) -> None:
    """Make a synced standby the primary. A repeated command succeeds."""
    word = arguments[0] if arguments else os.environ.get("SKEP_CANDIDATE_SLOT", "")
    if word not in map(str, SLOTS):
        raise Refusal("name the slot of the new primary: skep-member switchover 1, 2 or 3")
    slot, deadline_s = int(word), time.monotonic() + _SWITCHOVER_TIMEOUT_S
    reports = fetch_reports(config, SLOTS)
    primary = next((report.slot for report in reports if report.is_primary), None)
    if primary == slot:
        return
    if not primary or not any(report.slot == slot and report.is_synced for report in reports):
        raise Refusal(f"member {slot} is not a synced standby of a running primary")
    request = {"leader": format_name(primary), "candidate": format_name(slot)}
    status, text = call_patroni("/switchover", request, _SWITCHOVER_TIMEOUT_S)
    while not any(report.is_primary for report in fetch_reports(config, [slot])):
        if 400 <= status < 500 or time.monotonic() > deadline_s:
            raise Refusal(f"member {slot} has not become the primary: {text}")
        time.sleep(0.2)


def clone(config: MemberConfig, arguments: Sequence[str]) -> None:
    """Replace the data by a copy of the primary's."""
    source = dict(argument.split("=", 1) for argument in arguments)["--connstring"]
    data = DataDirectory(config.data_dir)
    if data.has_data():
        data.keep_copy("diverged")
    with data.rewriting():
        data.clear()
        # With a slot, the unfinished copy would confirm commits as if it were a standby.
        command = [
            "pg_basebackup",
            "--no-slot",
            "--checkpoint=fast",
            "--no-manifest",
            "--no-password",
        ]
        with data.staging() as folder:
            subprocess.run([*command, "-D", folder, "-d", _add_keepalives(source)], check=True)
    write_access_files(read_settings(config, ("hba_file", "ident_file")))


def rewind(config: MemberConfig, arguments: Sequence[str]) -> None:
    """Keep a copy of the diverged data, and run pg_rewind. Patroni names the source last."""
    command = ["pg_rewind", *arguments[:-1], _add_keepalives(arguments[-1])]
    data = DataDirectory(config.data_dir)
    # The real run cannot be undone, so first learn whether it is needed and possible.
    trial = subprocess.run([*command, "--dry-run"], capture_output=True, text=True, check=False)
    if trial.returncode:
        # Patroni would start the diverged data, which reports log positions that it does not have.
        if any(peer.is_primary for peer in fetch_reports(config)):
            data.keep_copy("diverged")
            with data.rewriting():
                data.clear()
        raise Refusal(trial.stderr.strip())
    if "no rewind required" in trial.stderr:
        return
    data.keep_copy("diverged")
    with data.rewriting(), data.staging() as folder:
        command[command.index("-D") + 1] = str(folder)
        subprocess.run(command, check=True)
    write_access_files(read_settings(config, ("hba_file", "ident_file")))


def _add_keepalives(source: str) -> str:
    """End a copy whose source has lost its power, which TCP would notice only after hours."""
    keepalives = "keepalives_idle=10 keepalives_interval=5 tcp_user_timeout=30000"
    return f"{source} connect_timeout=10 {keepalives}"
