"""The client runs without Linux and the node's libraries, and loads little at its start."""

from __future__ import annotations

import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.fakes.scripted_daemon import ScriptedDaemon, make_rollout

ROOT = Path(__file__).parents[4]
_UNIX_MODULES = ("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty")
_NODE_MODULES = (
    "agent",
    "skep.api.http",
    "engine",
    "manager",
    "skep.pki",
    "skep.process.linux",
    "protos",
    "skep.registry",
    "skep.signatures",
    "skep.transport",
    "skep.vault",
)
_SLOW_MODULES = {
    "asyncio",
    "yaml",
    "skep.api.templates.execute",
    "subprocess",
    "importlib.metadata",
}


def list_libraries(platform: str) -> set[str]:
    """Return the distributions that pip installs on a platform."""
    texts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    return {
        canonicalize_name(requirement.name)
        for requirement in map(Requirement, texts)
        if requirement.marker is None or requirement.marker.evaluate({"sys_platform": platform})
    }


def run_python(code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", code, *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def other_system() -> str:
    """Return code that hides what a client on macOS or Windows lacks."""
    installed = list_libraries("win32")
    libraries = [
        module
        for module, distributions in packages_distributions().items()
        if installed.isdisjoint(map(canonicalize_name, distributions))
        and module not in ("skep", *sys.stdlib_module_names)
    ]
    return f"""
import os, socket, sys
import urllib.request  # on "darwin", it would load a part of Python that only macOS has
sys.modules.update(dict.fromkeys({[*libraries, *_UNIX_MODULES, *_NODE_MODULES]}))
sys.platform = "darwin"
del socket.AF_UNIX, os.statvfs, os.geteuid, os.fork
from skep.client.main import main
"""


@pytest.mark.parametrize("platform", ["darwin", "win32"])
def test_other_systems_install_only_the_clients_libraries(platform: str) -> None:
    assert list_libraries(platform) <= {"h11", "msgspec", "pyyaml", "wsproto"}


def test_every_module_of_the_client_imports_on_another_system(other_system: str) -> None:
    files = [file.relative_to(ROOT).with_suffix("") for file in ROOT.glob("skep/client/**/*.py")]

    result = run_python(other_system + "".join(f"import {'.'.join(f.parts)}\n" for f in files))

    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.parametrize(
    ("line", "exit_code", "text"),
    [
        ("rollout ls --format {{.Service}}", 0, "web"),
        ("rollout status --until-paused web", 0, "paused"),
        ("doctor", 0, "no known faults"),
        ("help", 0, "Usage"),
        ("daemon", 1, "skep daemon: this command needs Linux"),
        ("cluster verify file", 1, "needs Linux"),
        ("backup . --key-file key --keep 1", 1, "--keep needs Linux"),
        ("rollout ls -H unix:///nonexistent", 1, "no unix sockets"),
    ],
)
def test_commands_run_on_another_system_or_say_that_they_need_linux(
    line: str, exit_code: int, text: str, other_system: str, scripted_daemon: ScriptedDaemon
) -> None:
    scripted_daemon.responses = {
        "/cluster/rollouts": [make_rollout()],
        "/services/web/rollout": make_rollout(),
        "/info": {"DockerRootDir": "/"},
        "/skep/networks/differences": [],
    }

    result = run_python(f"{other_system}sys.exit(main())", *line.split())

    assert result.returncode == exit_code, result.stderr
    assert text in (result.stderr if exit_code else result.stdout)


def test_listing_imports_no_slow_module_and_no_other_command(
    scripted_daemon: ScriptedDaemon,
) -> None:
    scripted_daemon.responses["/cluster/gateway"] = {"Routes": [], "Problems": []}
    code = "import sys; from skep.client.main import main; main(); print(*sys.modules)"

    modules = set(run_python(code, "gateway", "status", "-q").stdout.split())

    assert modules & {*_SLOW_MODULES, *_NODE_MODULES} == set()
    assert {name for name in modules if ".commands." in name} == {"skep.client.commands.gateway"}


def test_no_command_imports_a_slow_module_before_it_runs() -> None:
    code = """
import sys
from skep.client.command_table import ENTRIES, load_command
for entry in ENTRIES.values():
    if entry.target and not entry.needs_linux and entry.name != "version":
        load_command(entry)
print(*sys.modules)
"""

    modules = set(run_python(code).stdout.split())

    assert "skep.client.commands.rollout" in modules
    assert modules & {*_SLOW_MODULES, *_NODE_MODULES} == set()
