"""Sets up the container's first process, or runs one of the member's commands."""

from __future__ import annotations

import fcntl
import os
import pwd
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from skep.postgres_member import commands
from skep.postgres_member.core.config import CERTIFICATE, KEY, RUN_DIR, STATE_DIR, MemberConfig
from skep.postgres_member.core.formation import SLOTS
from skep.postgres_member.core.options import Refusal, check_settings, parse_options
from skep.postgres_member.credentials import derive_certificate
from skep.postgres_member.files import log, write_file
from skep.postgres_member.supervisor import MemberSupervisor

_COMMANDS = {
    "status": commands.print_status,
    "switchover": commands.switch_over,
    "clone": commands.clone,
    "rewind": commands.rewind,
}
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT)
# These variables would override the member's own connections and configuration.
_OVERRIDES = ("PATRONI_", "PGPASS", "PGHOSTADDR", "PGOPTIONS", "PGSERVICE", "PGTARGET")
_MIN_SECRET_BYTES = 16


def main(arguments: Sequence[str]) -> int:
    """Run a command, and return its exit code."""
    try:
        _COMMANDS.get(arguments[0], _run_member)(_read_config(), arguments[1:])
    except (Refusal, OSError, subprocess.SubprocessError) as error:
        log(str(error))
        return 1
    return 0


def _read_variable(name: str) -> str:
    if not os.environ.get(name):
        raise Refusal(f"set the variable {name}, as in Skep's examples/failover")
    return os.environ[name]


def _read_config() -> MemberConfig:
    slot = _read_variable("SKEP_MEMBER_SLOT")
    if slot not in map(str, SLOTS):
        raise Refusal(f"a group has the slots 1 to 3, and no slot {slot}: run three replicas")
    generation = int(os.environ.get("SKEP_GROUP_GENERATION") or 0)
    data_dir = os.path.normpath(_read_variable("PGDATA"))
    return MemberConfig(_read_variable("SKEP_MEMBER_SERVICE"), int(slot), data_dir, generation)


def _run_member(config: MemberConfig, arguments: Sequence[str]) -> None:
    config = replace(config, options=parse_options(arguments))
    check_settings(config.options)
    secret = Path(_read_variable("SKEP_MEMBER_SECRET_FILE")).read_bytes().strip()
    if len(secret) < _MIN_SECRET_BYTES:
        raise Refusal(f"the group's secret needs {_MIN_SECRET_BYTES} characters at least")
    environment = _read_image_variables()
    for name in [name for name in os.environ if name.startswith(_OVERRIDES)]:
        del os.environ[name]
    _prepare_folders(config)
    certificate, key = derive_certificate(secret, map(config.format_host, SLOTS))
    write_file(Path(CERTIFICATE), certificate)
    write_file(Path(KEY), key)
    stop = threading.Event()
    for number in _STOP_SIGNALS:
        signal.signal(number, lambda *_: stop.set())
    if child := os.fork():
        sys.exit(_reap_until_exit(child, config))
    MemberSupervisor(config, secret, environment, stop).run()


def _read_image_variables() -> dict[str, str]:
    """Return the environment for the image's entrypoint. Its files may be readable only by root."""
    environment = dict(os.environ)
    if environment.get("POSTGRES_INITDB_WALDIR"):
        raise Refusal("a member keeps all data in PGDATA: remove POSTGRES_INITDB_WALDIR")
    for name in ("POSTGRES_PASSWORD", "POSTGRES_USER", "POSTGRES_DB", "POSTGRES_INITDB_ARGS"):
        if environment.get(f"{name}_FILE") and not environment.get(name):
            environment[name] = Path(environment.pop(f"{name}_FILE")).read_text().rstrip("\n")
    return environment


def _prepare_folders(config: MemberConfig) -> None:
    """Create and lock the folders, and change from root to their owner."""
    data, state, run = Path(config.data_dir), Path(STATE_DIR), Path(RUN_DIR)
    mounts = {
        Path(line.split()[4]) for line in Path("/proc/self/mountinfo").read_text().splitlines()
    }
    for folder in (data, state, run):
        if mounts & {folder.resolve(), *folder.resolve().parents} <= {Path("/")}:
            raise Refusal(f"{folder} would be lost with the task: mount a volume there")
        folder.mkdir(0o700, parents=True, exist_ok=True)
    try:
        fcntl.flock(os.open(state, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise Refusal("another member runs on these volumes") from error
    (run / "ready").unlink(missing_ok=True)
    if os.getuid() == 0:
        user = pwd.getpwnam("postgres")
        for path in (data, state, run, *data.rglob("*"), *state.rglob("*")):
            if path.lstat().st_uid != user.pw_uid:
                os.lchown(path, user.pw_uid, user.pw_gid)
        os.initgroups(user.pw_name, user.pw_gid)
        os.setgid(user.pw_gid)
        os.setuid(user.pw_uid)
        os.environ["HOME"] = user.pw_dir
    if data.stat().st_uid == os.getuid():
        data.chmod(0o700)


def _reap_until_exit(child: int, config: MemberConfig) -> int:
    """Act as init: Patroni detaches PostgreSQL, whose exit it sees only once that is reaped."""
    for number in _STOP_SIGNALS:
        signal.signal(number, lambda *_: os.kill(child, signal.SIGTERM))
    reload = ["pg_ctl", "reload", "-D", config.data_dir]
    signal.signal(signal.SIGHUP, lambda *_: subprocess.call(reload))
    while True:
        pid, status = os.wait()
        if pid == child:
            return int(status != 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
