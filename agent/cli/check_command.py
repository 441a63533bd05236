"""`skep check`: list the requirements that this system lacks, and how to install them."""

from __future__ import annotations

import argparse
import importlib
import platform
import shutil
import sys
from importlib.metadata import distributions
from pathlib import Path

from agent.startup.core.requirements import (
    HAPROXY,
    KERNEL_FEATURES,
    PROGRAMS,
    PYTHON_FEATURES,
    WIREGUARD_GO,
    HostRequirement,
    find_missing,
    format_install_command,
)
from skep.api.errors import Unsupported
from skep.client.command import Command
from skep.process.version import DISTRIBUTION

_PACKAGE_MANAGERS = ("apt-get", "dnf", "zypper", "apk", "pacman")


def run(parsed: argparse.Namespace) -> int:
    """Print the missing requirements; return 0 if only optional ones are missing."""
    del parsed
    if missing_python_features := find_missing_python_features():  # the other checks need them
        sys.stdout.writelines(
            f"{_format_missing(missing)}\n" for missing in missing_python_features
        )
        return 1
    # Import late, because `programs` needs the Python features that were just checked.
    from agent.startup import programs  # noqa: PLC0415

    missing_programs = find_missing(PROGRAMS, programs.detect_programs())
    if _needs_wireguard_go():
        missing_programs.append(WIREGUARD_GO)
    missing_features = find_missing(KERNEL_FEATURES, _detect_kernel_features())
    conflicts = find_conflicting_distribution()
    for requirement in (*missing_programs, *missing_features):
        sys.stdout.write(f"{_format_missing(requirement)}\n")
    if error_message := _check_haproxy():
        sys.stdout.write(f"{'not found':<10} haproxy: {error_message}\n")
        missing_programs.append(HAPROXY)
    for line in conflicts:
        sys.stdout.write(f"{line}\n")
    package_manager = next(filter(shutil.which, _PACKAGE_MANAGERS), "")
    if command := format_install_command(missing_programs, package_manager):
        sys.stdout.write(f"Install it:  {command}\n")
    if (
        any(requirement.is_required for requirement in (*missing_programs, *missing_features))
        or conflicts
    ):
        return 1
    sys.stdout.write("Skep can run here.\n")
    return 0


def find_missing_python_features() -> list[HostRequirement]:
    """Return the unmet Python requirements. Imports the modules as a side effect."""
    names = [name for requirement in PYTHON_FEATURES for name in requirement.any_of]
    return find_missing(PYTHON_FEATURES, set(filter(_is_available, names)))


def _is_available(name: str) -> bool:
    module_name, _, attribute = name.partition(".")
    try:
        module = importlib.import_module(module_name)
    except ImportError:
        return False
    return not attribute or hasattr(module, attribute)


def find_conflicting_distribution() -> list[str]:
    """Return a message if an installed distribution named `skep` has overwritten our files.

    Release 0.1.0 was distributed under that name, which on PyPI belongs to another project.
    """
    for distribution in distributions(name="skep"):
        record = (distribution.read_text("RECORD") or "").splitlines()
        if any(line.startswith(("agent/daemon.py,", "skep/__init__.py,")) for line in record):
            return [
                f"wrong      skep {distribution.version} shares its files with {DISTRIBUTION}: "
                f"uninstall both, then install {DISTRIBUTION} again"
            ]
    return []


def _check_haproxy() -> str:
    """Return the reason why HAProxy cannot be used; "" if it can."""
    from engine.gateway.haproxy import process as haproxy  # noqa: PLC0415 - as in `run`

    try:
        haproxy.find_binary()
    except Unsupported as error:
        return error.message
    return ""


def _needs_wireguard_go() -> bool:
    """Return whether wireguard-go is missing, and the kernel lacks WireGuard too."""
    from engine.wireguard import support, userspace  # noqa: PLC0415 - as in `run`

    try:
        userspace.find_wireguard_go()
    except Unsupported:
        return not support.has_kernel_module()
    return False


def _format_missing(requirement: HostRequirement) -> str:
    kind = "missing" if requirement.is_required else "not found"
    return f"{kind:<10} {' or '.join(requirement.any_of)}: {requirement.purpose}"


def _detect_kernel_features() -> set[str]:
    """Return the kernel's features: built in, loaded, or available as modules."""
    release = platform.release()
    loaded = {"overlay"} if "\toverlay" in _read_text_or_empty(Path("/proc/filesystems")) else set()
    loaded |= {
        line.split()[0] for line in _read_text_or_empty(Path("/proc/modules")).splitlines() if line
    }
    modules = Path("/lib/modules", release)
    module_index = "".join(
        _read_text_or_empty(modules / name) for name in ("modules.builtin", "modules.dep")
    )
    names = {name for requirement in KERNEL_FEATURES for name in requirement.any_of}
    available = {name for name in names if name in loaded or f"/{name}.ko" in module_index}
    # Without a module index, only overlayfs can be detected; assume that the rest is built in.
    return available if module_index else available | names - {"overlay"}


def _read_text_or_empty(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


COMMAND = Command(
    description="Check this system for the programs, kernel features and parts of Python that a "
    "node needs, and print the command that installs the missing ones. It needs no daemon; "
    "`skep doctor` checks a running node.",
    examples=("skep check",),
    run=run,
    has_connection_flags=False,
)
