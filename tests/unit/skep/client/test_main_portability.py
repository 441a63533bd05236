"""The client runs on Windows and macOS, and loads little at its start."""

from __future__ import annotations

import subprocess
import sys
import tomllib
from collections.abc import Iterable
from functools import cache
from importlib.metadata import packages_distributions
from pathlib import Path
from typing import NamedTuple

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.fakes import client_systems
from tests.fakes.scripted_daemon import ScriptedDaemon, make_rollout
from tests.support.portable_project import write_project

ROOT = Path(__file__).parents[4]
_PLATFORMS = ("darwin", "win32")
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
_COMMANDS = (
    "stack config --defaults 0.4.0 --format json",
    "stack plan --resolve-image never",
    "stack deploy --resolve-image never --quiet",
    "stack status shop",
    "stack history shop",
    "stack rollback shop --detach",
    "rollout ls --format {{.Service}}",
    "rollout status --until-paused web",
    "rollout promote web",
    "secret create key html/index.html",
    "gateway status",
)
_REVISION = {
    "Number": 1, "State": "deployed", "Reason": "", "Summary": "", "Author": "", "Errors": [],
    "CreatedAt": "2026-03-02T09:24:07Z", "EndedAt": None, "Message": "Grüße, 世界",
}  # fmt: skip
_RESPONSES = {
    "/stacks/shop/settings": {"Defaults": "0.4.0", "IsNew": True},
    "/stacks/shop/plan": {"Stack": "shop", "ID": "1", "Changes": [], "Warnings": [], "Errors": []},
    "/stacks/shop/revisions": [_REVISION],
    "/stacks/shop/deploy": {"Revision": 1},
    "/stacks/shop/rollback": {"Revision": 2},
    "/stacks/shop": {"Name": "shop", "Revision": _REVISION, "Services": []},
    "/cluster/rollouts": [make_rollout()],
    "/services/web/rollout": make_rollout(),
    "/services/web/rollout/promote": make_rollout(),
    "/secrets/create": {"ID": "1"},
    "/cluster/gateway": {"Routes": [], "Problems": []},
}


class Result(NamedTuple):
    """The outcome of one command."""

    exit_code: int
    stdout: str
    stderr: str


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


@cache
def start_on(platform: str) -> str:
    """Return code that hides what a client on this platform lacks, and imports `main`."""
    if platform == "linux":
        return "import sys\nfrom skep.client.main import main\n"
    installed = list_libraries(platform)
    libraries = [
        module
        for module, distributions in packages_distributions().items()
        if installed.isdisjoint(map(canonicalize_name, distributions))
        and module not in ("skep", *sys.stdlib_module_names)
    ]
    return f"""
import runpy, sys
runpy.run_path({client_systems.__file__!r})["simulate"]({platform!r})
sys.modules.update(dict.fromkeys({[*libraries, *_NODE_MODULES]}))
from skep.client.main import main
"""


def run_commands(platform: str, lines: Iterable[str], cwd: Path = ROOT) -> dict[str, Result]:
    """Run command lines in one process; return the result of each."""
    code = f"""{start_on(platform)}
for line in sys.argv[1:]:
    exit_code = main(line.split())
    sys.stdout.buffer.write(b"\\0%d\\0" % exit_code)
    print(end="\\0", file=sys.stderr, flush=True)
"""
    command = [sys.executable, "-c", code, *lines]
    process = subprocess.run(command, cwd=cwd, capture_output=True, check=False)
    assert process.returncode == 0, process.stderr.decode()
    outputs, errors = process.stdout.decode().split("\0"), process.stderr.decode().split("\0")
    results = map(Result, map(int, outputs[1::2]), outputs[::2], errors)
    return dict(zip(command[3:], results, strict=True))


@pytest.mark.parametrize("platform", _PLATFORMS)
def test_other_systems_install_only_the_clients_libraries(platform: str) -> None:
    assert list_libraries(platform) <= {"h11", "msgspec", "pyyaml", "wsproto"}


@pytest.mark.parametrize("platform", _PLATFORMS)
def test_every_module_of_the_client_imports_and_has_the_facts_of_linux(platform: str) -> None:
    files = [file.relative_to(ROOT).with_suffix("") for file in ROOT.glob("skep/client/**/*.py")]
    code = "".join(f"import {'.'.join(file.parts)}\n" for file in files)
    code += """
print(*map(skep.api.signals.parse_signal, ("KILL", "USR1", "ABRT", "PWR")))
from skep.client.bundle import vocabulary
vocabulary._PACKAGES = ()
print(set(vocabulary.split_phrase("Structure needs cleaning")) <= vocabulary.read_word_pairs())
"""

    result = run_python(start_on(platform) + code)

    assert (result.stderr, result.stdout.splitlines()) == ("", ["9 10 6 30", "True"])


@pytest.mark.parametrize("platform", _PLATFORMS)
def test_commands_run_on_another_system_or_say_that_they_need_linux(
    platform: str, scripted_daemon: ScriptedDaemon
) -> None:
    scripted_daemon.responses = {"/info": {"DockerRootDir": "/"}, "/skep/networks/differences": []}
    expected = {
        "doctor": (0, "no known faults"),
        "help": (0, "Usage"),
        "daemon": (1, "skep daemon: this command needs Linux"),
        "cluster verify file": (1, "needs Linux"),
        "backup . --key-file key --keep 1": (1, "--keep needs Linux"),
        "rollout ls -H unix:///nonexistent": (
            1,
            "no unix sockets" if platform == "win32" else "cannot reach /nonexistent",
        ),
    }

    results = run_commands(platform, expected)

    for line, (exit_code, text) in expected.items():
        assert results[line].exit_code == exit_code, results[line]
        assert text in (results[line].stderr if exit_code else results[line].stdout)


def test_commands_print_and_send_the_same_on_every_system(
    scripted_daemon: ScriptedDaemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = write_project(tmp_path / "shop", "busybox:1")
    scripted_daemon.responses = _RESPONSES

    def run_on(platform: str) -> tuple[dict[str, Result], list[str], str]:
        monkeypatch.setenv("HOME", f"C:{tmp_path}" if platform == "win32" else str(tmp_path))
        scripted_daemon.requests, scripted_daemon.bodies = [], []
        results = run_commands(platform, _COMMANDS, project)
        # On nodes, the drive C: becomes the directory /C:.
        for line, result in results.items():
            results[line] = result._replace(stdout=result.stdout.replace("/C:/", "/"))
        bodies = b"\n".join(scripted_daemon.bodies).decode().replace("/C:/", "/")
        return results, scripted_daemon.requests, bodies

    on_linux = run_on("linux")

    assert {line: result for line, result in on_linux[0].items() if result.exit_code} == {}
    assert "GREETING=Grüße, 世界" in on_linux[2]
    assert run_on("darwin") == on_linux
    assert run_on("win32") == on_linux


def test_listing_imports_no_slow_module_and_no_other_command(
    scripted_daemon: ScriptedDaemon,
) -> None:
    scripted_daemon.responses["/cluster/gateway"] = {"Routes": [], "Problems": []}
    code = "import sys; from skep.client.main import main; main(); print(*sys.modules)"

    modules = set(run_python(code, "gateway", "status", "-q").stdout.split())

    assert modules & {*_SLOW_MODULES, *_NODE_MODULES} == set()
    assert {name for name in modules if ".commands." in name} == {
        "skep.client.commands.gateway",
        "skep.client.commands.gateway.status",
    }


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

    assert "skep.client.commands.rollouts.control" in modules
    assert modules & {*_SLOW_MODULES, *_NODE_MODULES} == set()
