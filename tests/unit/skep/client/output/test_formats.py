"""--format, -q, escapes, colours and progress, as a listing and a wait show them."""

from __future__ import annotations

import json
import sys

import pytest

from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon, make_rollout
from tests.integration.node.terminal import Terminal

SKEP = (sys.executable, "-m", "skep")


@pytest.fixture(autouse=True)
def _rollouts(scripted_daemon: ScriptedDaemon, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    scripted_daemon.responses["/cluster/rollouts"] = [
        make_rollout("web", Steps=[{"Share": 5, "Hold": None}]),
        make_rollout("backend", "holding"),
    ]


@pytest.mark.parametrize(
    ("flag", "expected"),
    [
        ("-q", "web\nbackend\n"),
        ("--format=table{{.Service}}", "SERVICE\nweb\nbackend\n"),
        (r"--format={{.Service}}\t{{.IsHalted}}", "web\tfalse\nbackend\tfalse\n"),
        ("--format={{range .Steps}}{{json .}}{{end}}", '{"Share":5,"Hold":null}\n\n'),
        (
            r"--format=table {{upper .Service}}\t{{.NewTasks}}",
            "SERVICE   NEW TASKS\nWEB       1\nBACKEND   1\n",
        ),
    ],
)
def test_listing_follows_the_format(
    flag: str, expected: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["rollout", "ls", flag]) == 0
    assert capsys.readouterr().out == expected


def test_unknown_field_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["rollout", "ls", "--format", "{{.Name}}"]) == 1
    assert "Name" in capsys.readouterr().err


def test_control_characters_are_escaped_in_tables_and_survive_in_json(
    scripted_daemon: ScriptedDaemon, capsys: pytest.CaptureFixture[str]
) -> None:
    name = "a\x1b[2J\n\x9b\u202eb"
    scripted_daemon.responses["/cluster/rollouts"] = [make_rollout(name)] * 2

    main(["rollout", "ls"])
    table = capsys.readouterr().out.splitlines()
    main(["rollout", "ls", "--format", "json"])
    lines = capsys.readouterr().out.splitlines()

    assert table[1].startswith(r"a\x1b[2J\n\x9b\u202eb   canary")
    assert [json.loads(line)["Service"] for line in lines] == [name, name]
    assert all(line.isprintable() for line in lines)


@pytest.mark.parametrize(("no_color", "state"), [("", "\x1b[33mpaused\x1b[0m"), ("1", "paused")])
def test_terminal_has_colors_unless_no_color_is_set(no_color: str, state: str) -> None:
    terminal = Terminal(["env", f"NO_COLOR={no_color}", *SKEP, "rollout", "ls"])

    terminal.wait_for(f"canary     {state}    1/1")

    assert terminal.finish() == 0


def test_terminal_redraws_progress_in_place(scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.responses["/services/web/rollout"] = make_rollout(state="holding")
    terminal = Terminal([*SKEP, "rollout", "status", "--watch", "web"])
    terminal.wait_for("waiting for")

    scripted_daemon.responses["/services/web/rollout"] = make_rollout(state="completed")

    terminal.wait_for("\x1b[2F\x1b[Jcompleted")
    assert terminal.finish() == 0
