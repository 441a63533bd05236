"""Check that this host lets the current user run a rootless daemon."""

from __future__ import annotations

import errno
import os
import platform
import pwd
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from agent.rootless.core.prerequisites import (
    APPARMOR_SYSCTL,
    PROGRAMS,
    USERNS_SYSCTLS,
    RootlessHostInfo,
    SubordinateIdFile,
    explain_namespace_failure,
    list_problems,
)
from agent.startup.core import requirements
from agent.startup.programs import detect_programs
from agent.startup.remapping import find_free_range, parse_subordinate_ids
from engine.networks.adapters.sysctl import read_sysctl
from skep.api.errors import Unsupported

ROOTLESSKIT = ("rootlesskit", "--subid-source=static")
_TIMEOUT_S = 60


def reject_root() -> None:
    """Raise Unsupported if this process runs as root."""
    if os.geteuid() == 0:
        raise Unsupported("rootless mode is for other users than root: run this without sudo")


def check_host() -> None:
    """Extend PATH, and check the prerequisites. Errors: Unsupported, which lists all problems."""
    # Debian installs runc in /usr/sbin, which is only in root's PATH.
    directories = [*os.get_exec_path(), "/usr/local/sbin", "/usr/sbin", "/sbin"]
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys(directories))
    host = _inspect_host()
    required = tuple(program for program in requirements.PROGRAMS if program.is_required)
    problems = list(list_problems(host, required))
    if not problems and (error := try_command(*ROOTLESSKIT, "true")):
        problems.append(explain_namespace_failure(host, error))
    if problems:
        raise Unsupported("\n  ".join(["this host is not ready for rootless mode:", *problems]))


def check_file_system(data_root: Path) -> None:
    """Raise Unsupported without `user.*` xattrs, as overlayfs would mount but then fail."""
    directory = next(filter(os.path.exists, (data_root, *data_root.parents)))
    try:
        os.getxattr(directory, "user.overlay.opaque")
    except OSError as error:
        if error.errno == errno.ENOTSUP:
            raise Unsupported(
                f"the file system of {directory} has no extended attributes for users, which "
                "overlayfs needs: choose a --data-root on ext4, XFS or Btrfs"
            ) from error


def try_command(*command: str, timeout_s: float | None = _TIMEOUT_S) -> str:
    """Run a command; return its error message, or "" if it succeeds."""
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=timeout_s
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if result.returncode == 0:
        return ""
    message = " ".join(result.stderr.decode(errors="replace").split())
    return message[:1000] or f"exit code {result.returncode}"


def _inspect_host() -> RootlessHostInfo:
    try:
        user = pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        raise Unsupported(
            f"uid {os.geteuid()} has no user name, which newuidmap needs: add it to /etc/passwd"
        ) from None
    major, minor = re.findall(r"\d+", platform.release())[:2]
    installed = {name for program in PROGRAMS for name in program.any_of if shutil.which(name)}
    sysctls = {}
    for name in (*USERNS_SYSCTLS, APPARMOR_SYSCTL):
        with suppress(PermissionError):
            sysctls[name] = read_sysctl(name.replace(".", "/"))
    return RootlessHostInfo(
        user=user,
        kernel=(int(major), int(minor)),
        programs=frozenset(installed | detect_programs()),
        package_manager=next(filter(shutil.which, ("apt-get", "dnf")), ""),
        id_files=(_read_id_file("uid", user), _read_id_file("gid", user)),
        sysctls={name: value for name, value in sysctls.items() if value},
        may_open_tun=os.access("/dev/net/tun", os.R_OK | os.W_OK),
    )


def _read_id_file(kind: str, user: str) -> SubordinateIdFile:
    path = Path(f"/etc/sub{kind}")
    try:
        text = path.read_text() if path.exists() else ""
        ranges = parse_subordinate_ids(text, user, os.geteuid())
    except (OSError, ValueError) as error:
        raise Unsupported(f"cannot read {path}: {error}") from error
    return SubordinateIdFile(kind, sum(count for _, count in ranges), find_free_range(text))
