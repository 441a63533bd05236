"""Reads the user's settings, and composes PostgreSQL's files from them outside the data."""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

from skep.postgres_member.core.config import (
    BASE_CONF,
    LIMITS_FILE,
    LOCAL_SETTINGS,
    ROLE,
    RUN_DIR,
    SHARED_SETTINGS,
    USER_CONF,
    MemberConfig,
    format_settings,
    format_user_conf,
)
from skep.postgres_member.core.limits import select_limits
from skep.postgres_member.core.options import CHECKED_SETTINGS, Refusal, check_settings
from skep.postgres_member.files import read_file, write_file


@cache
def read_major() -> str:
    """Return the major version of the image's PostgreSQL."""
    return str(re.findall(r"\d+", subprocess.check_output(["postgres", "--version"], text=True))[0])


def write_base_files(config: MemberConfig) -> None:
    """Write the files that Patroni's postgresql.conf includes."""
    write_file(Path(USER_CONF), format_user_conf(config))
    # Commits wait for a standby even in a moment in which Patroni names none.
    base = {"include": USER_CONF, "synchronous_standby_names": "ANY 1 (*)", "wal_log_hints": "on"}
    write_file(Path(BASE_CONF), format_settings(base))
    # Crash recovery reads this file before Patroni has written it.
    write_file(Path(RUN_DIR, "postgresql.conf"), format_settings({"include": BASE_CONF}))


def read_settings(config: MemberConfig, names: Iterable[str]) -> dict[str, str]:
    """Return the values that PostgreSQL computes from the user's files and options."""
    settings = {}
    for name in names:
        command = ["postgres", "-C", name, "-D", config.data_dir, f"--config-file={USER_CONF}"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode:
            raise Refusal(f"PostgreSQL rejects its settings: {result.stderr.strip()}")
        settings[name] = result.stdout.strip()
    return settings


def load_settings(config: MemberConfig) -> dict[str, str]:
    """Return the checked settings that the member needs, and publish its limits."""
    settings = read_settings(
        config, {*CHECKED_SETTINGS, *SHARED_SETTINGS, *LOCAL_SETTINGS, "data_directory"}
    )
    check_settings(settings)
    if Path(settings["data_directory"]) != Path(config.data_dir):
        raise Refusal("a member takes its data directory only from PGDATA: set that variable")
    limits = select_limits(settings)
    write_file(Path(LIMITS_FILE), " ".join(f"{name}={value}" for name, value in limits.items()))
    return settings


def write_access_files(settings: Mapping[str, str]) -> bool:
    """Put the rules for the members' role before the user's; return whether a file has changed."""
    try:
        method, mapping = "peer map=skep", f'skep "{pwd.getpwuid(os.getuid()).pw_name}" {ROLE}\n'
    except KeyError:  # `peer` needs a name, which a numeric `user` may lack
        method, mapping = "trust", ""
    rules = (
        f"local all,replication {ROLE} {method}\nhost all,replication {ROLE} all scram-sha-256\n"
    )
    has_changed = False
    for kind, own in (("hba", rules), ("ident", mapping)):
        source, target = Path(settings[f"{kind}_file"]), Path(RUN_DIR, f"pg_{kind}.conf")
        has_include = int(read_major()) >= 16
        text = own + (f'include_if_exists "{source}"\n' if has_include else read_file(source))
        if text != read_file(target):
            write_file(target, text)
            has_changed = True
    return has_changed
