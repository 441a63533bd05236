"""Completion: its candidates, and its scripts in the real shells."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.integration.node.terminal import Terminal

# Typed text, and the last word after a Tab.
SHELL_CASES = (
    ("skep rollout prom\t-f", "promote-full"),
    ("skep -H URL rollout abort fr", "frontend"),
    ("skep rollout ls --format=js", "--format=json"),
    ("skep secret rotate token pass", "password.txt"),
    ("skep cluster label skep.reb\ta", "skep.rebalance=auto"),
    ("skep help labels skep.rollout.stra", "skep.rollout.strategy"),
)


@pytest.fixture(autouse=True)
def _cluster(scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.responses["/services"] = [
        {"Spec": {"Name": "frontend", "Labels": {}}},
        {"Spec": {"Name": "db", "Labels": None}},
    ]
    scripted_daemon.responses["/cluster/access/scopes"] = [{"Name": "shop"}]


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a shell's home and working directory, with `skep` in the PATH."""
    (tmp_path / "password.txt").touch()
    monkeypatch.chdir(tmp_path)
    for name in ("HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    monkeypatch.setenv("TERM", "xterm")
    return tmp_path


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("roll", "rollback rollout :4"),
        ("help rollout ab", "abort :4"),
        ("--cont", "--context :4"),
        ("-c ", "default :4"),
        ("rollout status --un", "--until-paused :4"),
        ("rollout status --timeout 5m ", "db frontend :4"),
        ("rollout status db ", ":4"),
        ("service scale db=2 f", "frontend= :6"),
        ("exec -it f", "frontend :4"),
        ("rollout status -H unix:///nonexistent ", ":4"),
        ("rollout ls --tlskey ", ":0"),
        ("completion ", "bash zsh fish :4"),
        ("cluster backup ", ":0"),
        ("auth can-i exec con", "config container :4"),
        ("grant add dep", "deployer :4"),
        ("grant add viewer --scope ", "shop :4"),
        ("help la", "labels :4"),
        ("help labels skep.http.pr", "skep.http.preview-host skep.http.protocol :4"),
        ("help labels rollout.ch", "rollout.check. :6"),
        ("cluster label skep.identity.", "skep.identity.issuer= skep.identity.key-rotation= :6"),
        ("cluster label a=b skep.rebalance=", "auto off :4"),
        ("cluster label skep.rollout.notify.format=s", "slack :4"),
        ("cluster label team=", ":4"),
        ("nonsense ", ":4"),
    ],
)
def test_candidates(line: str, expected: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["__complete", *line.split(" ")]) == 0

    words = [row.partition("\t")[0] for row in capsys.readouterr().out.splitlines()]
    assert words == expected.split()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shell", "setup"),
    [
        ("bash --norc", "source <(skep completion bash)"),
        ("zsh -f", "autoload compinit; compinit -u; source <(skep completion zsh)"),
        ("zsh -f", "skep completion zsh >_skep; fpath+=(~); autoload compinit; compinit -u"),
    ],
)
@pytest.mark.usefixtures("home")
def test_tab_completes_in_the_shell(
    shell: str, setup: str, scripted_daemon: ScriptedDaemon
) -> None:
    if not shutil.which(shell.partition(" ")[0]):
        pytest.skip(f"needs {shell}")
    terminal = Terminal(["env", "PS1=prompt>", *shell.split(), "-i"], columns=200)
    terminal.wait_for("prompt>")
    # Ctrl-A turns the completed line into arguments of printf.
    terminal.type(f"bindkey -e; {setup}\n")
    try:
        for typed, expected in SHELL_CASES:
            terminal.wait_for("prompt>")
            terminal.type(f"{typed.replace('URL', scripted_daemon.url)}\t\x01printf '<%s>' \n")
            terminal.wait_for(f"<{expected}>")
    finally:
        terminal.process.kill()
        terminal.finish()


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("fish"), reason="needs fish")
@pytest.mark.usefixtures("home")
def test_fish_completes(scripted_daemon: ScriptedDaemon) -> None:
    lines = [typed.replace("URL", scripted_daemon.url) for typed, _ in SHELL_CASES]
    lines = [line.replace("prom\t", "promote").replace("reb\t", "rebalance=") for line in lines]
    script = "skep completion fish | source; for line in $argv; complete -C $line; end"

    output = subprocess.check_output(["fish", "-N", "-c", script, *lines], text=True)

    words = [row.partition("\t")[0] for row in output.splitlines()]
    assert words == [expected for _, expected in SHELL_CASES]
