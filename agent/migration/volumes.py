"""Copy volumes with `cp`, since Docker's archive API loses sparse files and extended attributes."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from pathlib import Path

from agent.core.migration.inventory import Inventory, Json, get_name, is_managed_volume
from agent.core.migration.journal import get_last_start_time
from agent.core.migration.requests import build_volume_request
from agent.migration.env import MigrationEnv
from skep.api.errors import Conflict, Internal

_POLL_S = 0.2


def copy_volume(env: MigrationEnv, docker_inventory: Inventory, volume: Json) -> None:
    """Create a volume on Skep with the files of Docker's volume, replacing an incomplete copy.

    Errors:  Conflict if a volume with this name was created after planning; DaemonError,
             Unavailable, Internal.
    """
    name = get_name(volume)
    if name in map(get_name, env.skep_api.get("/volumes")["Volumes"] or ()):
        # Only an incomplete copy, which the journal records as None, may be replaced.
        if env.journal.current.volumes.get(name, "") is not None:
            raise Conflict(f"a volume {name} was created on Skep meanwhile")
        env.skep_api.delete(f"/volumes/{name}")
    env.journal.record_volume(name, None)
    target = env.skep_api.post("/volumes/create", build_volume_request(volume))["Mountpoint"]
    if is_managed_volume(volume):
        source = f"{volume['Mountpoint']}/."
        try:
            _run_with_progress(env, name, "cp", "--archive", "--reflink=auto", source, target)
            _run_with_progress(env, name, "sync", "--file-system", target)
        except BaseException:
            # A partial copy may have filled the disk that the old containers need.
            env.skep_api.delete(f"/volumes/{name}")
            raise
    env.journal.record_volume(name, get_last_start_time(docker_inventory, name))


def _run_with_progress(env: MigrationEnv, name: str, *command: str) -> None:
    """Run a command, and show how many bytes it has written. It is killed if this process dies."""
    with subprocess.Popen(
        ["setpriv", "--pdeathsig", "SIGKILL", "--", *command], stderr=subprocess.PIPE
    ) as process:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    _, stderr = process.communicate(timeout=_POLL_S)
                    break
                if written_bytes := _read_written_bytes(process.pid):
                    env.progress.show_bytes(f"volume {name}", written_bytes)
        finally:
            process.kill()
    if process.returncode:
        reason = stderr.decode(errors="replace").partition("\n")[0]
        raise Internal(reason or f"{command[0]} exited with code {process.returncode}")


def _read_written_bytes(pid: int) -> int:
    with suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/io").read_text().partition("wchar:")[2].split()[0])
    return 0
