"""`skep check`: show what this system lacks to run Skep, and the command that installs it."""

from __future__ import annotations

import argparse
import ctypes
import importlib.util
import platform
import shutil
import sys
from importlib.metadata import distributions
from pathlib import Path

from agent.core.requirements import (
    FEATURES,
    PROGRAMS,
    PROXY,
    Requirement,
    find_missing,
    install_command,
)
from api.errors import Unsupported
from engine.gateway.haproxy.process import find_program
from process.version import DISTRIBUTION

_MANAGERS = ("apt-get", "dnf", "zypper", "apk", "pacman")
_OURS = ("process", "api", "agent", "engine", "manager", "protos", "pki")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add none."""
    del parser


def run(parsed: argparse.Namespace) -> int:
    """Print what is missing; return 0 if nothing necessary is."""
    del parsed
    programs = find_missing(PROGRAMS, _programs())
    features = find_missing(FEATURES, _features())
    foreign = foreign_modules(Path(__file__).parents[2]) + former_distribution()
    for each in (*programs, *features):
        sys.stdout.write(f"{_line(each)}\n")
    if problem := _proxy_problem():
        sys.stdout.write(f"{'not found':<10} haproxy: {problem}\n")
        programs.append(PROXY)
    for line in foreign:
        sys.stdout.write(f"{line}\n")
    manager = next(filter(shutil.which, _MANAGERS), "")
    if command := install_command(programs, manager):
        sys.stdout.write(f"Install it:  {command}\n")
    if any(each.is_needed for each in (*programs, *features)) or foreign:
        return 1
    sys.stdout.write("Skep can run here.\n")
    return 0


def foreign_modules(root: Path) -> list[str]:
    """Return a line for each of our packages that another distribution has replaced."""
    lines = []
    for name in _OURS:
        spec = importlib.util.find_spec(name)
        places = [Path(each) for each in (spec.submodule_search_locations or [])] if spec else []
        if root / name not in places:
            where = places[0] if places else "nowhere"
            lines.append(
                f"wrong      module {name} is {where}, not Skep's: install Skep in an environment "
                "of its own"
            )
    return lines


def former_distribution() -> list[str]:
    """Return a line if release 0.1.0, which had the name `skep`, is still installed."""
    for distribution in distributions(name="skep"):
        if "agent/daemon.py," in (distribution.read_text("RECORD") or ""):
            return [
                f"wrong      skep {distribution.version} shares its files with {DISTRIBUTION}: "
                f"uninstall both, then install {DISTRIBUTION} again"
            ]
    return []


def _proxy_problem() -> str:
    try:
        find_program()
    except Unsupported as error:
        return error.message
    return ""


def _line(lacking: Requirement) -> str:
    kind = "missing" if lacking.is_needed else "not found"
    return f"{kind:<10} {' or '.join(lacking.any_of)}: {lacking.purpose}"


def _programs() -> set[str]:
    found = set()
    for name in (name for each in PROGRAMS for name in each.any_of):
        if ".so." in name:
            try:
                ctypes.CDLL(name)
            except OSError:
                continue
            found.add(name)
        elif shutil.which(name) or shutil.which(name, path="/usr/libexec/docker"):
            found.add(name)
    return found


def _features() -> set[str]:
    """Return the kernel's features: built in, loaded, or available as modules."""
    release = platform.release()
    listed = {"overlay"} if "\toverlay" in _read(Path("/proc/filesystems")) else set()
    listed |= {line.split()[0] for line in _read(Path("/proc/modules")).splitlines() if line}
    modules = Path("/lib/modules", release)
    text = "".join(_read(modules / name) for name in ("modules.builtin", "modules.dep"))
    names = {name for each in FEATURES for name in each.any_of}
    found = {name for name in names if name in listed or f"/{name}.ko" in text}
    # Without a list of modules, find the features in what the kernel shows under /proc and /sys.
    return found if text else found | names - {"overlay"}


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
