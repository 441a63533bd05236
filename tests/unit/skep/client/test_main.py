"""The `skep` command itself."""

from __future__ import annotations

import importlib
import json
import re
import signal
import subprocess
import sys
from http.server import BaseHTTPRequestHandler

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon, make_rollout


@pytest.mark.parametrize("argv", [["--version"], ["-v"], ["daemon", "--version"]])
def test_version_flag_has_dockers_format(
    argv: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """Scripts cut the number out of `dockerd --version`."""
    with pytest.raises(SystemExit) as end:
        main(argv)

    assert not end.value.code
    assert re.fullmatch(r"Skep version [0-9.]+, build \w+\n", capsys.readouterr().out)


def test_skep_alone_prints_help(capsys: pytest.CaptureFixture[str]) -> None:
    assert main([]) == 0
    assert capsys.readouterr().out.startswith("Usage: skep [OPTIONS] COMMAND")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("rollut ls", "Did you mean `skep rollout`?"),
        ("rollout promte web", "Did you mean `skep rollout promote`?"),
        ("rollout list", "Did you mean `skep rollout ls`?"),
        ("up", "Did you mean `skep deploy`?"),
        ("down", "Did you mean `skep stack rm`?"),
        ("history", "Did you mean `skep stack history`?"),
        ("abort web", "Did you mean `skep rollout abort`?"),
        ("help rollut", "Did you mean `skep rollout`?"),
        ("images", "run `docker images`"),
        ("service create", "run `docker service create`"),
        ("deploy -f shop.yml", "Name a compose file with -c"),
        ("deploy web", "unrecognized arguments: web"),
        ("deploy --stack=", "the name is empty"),
        ("status --strict --watch", "--strict is for the cluster"),
        ("service logs --raw --tail-per service web", "cannot be combined"),
        ("stack down shop", "Did you mean `skep stack rm`?"),
        ("service scale web=-1", "is not SERVICE=REPLICAS"),
        ("exec web", "name a command"),
        ("exec web -it sh", "put flags before"),
        ("secret create name", "name a FILE"),
        ("secret create -d vault name file", "leave out FILE"),
        ("service logs --raw --format json web", "cannot be combined"),
        ("rollout", "Usage: skep rollout"),
        ("rollout status", "required: SERVICE"),
        ("--format json rollout ls", "flags come after the command"),
        ("--context", "--context needs a value"),
        ("rollout ls --format yaml", "unknown format 'yaml'"),
        ("rollout ls --format {{.Service", "template: --format:1"),
        ("rollout ls -q --format json", "not allowed with"),
        ("rollout status web --timeout soon", "is not a duration"),
        ("-c a rollout ls -H unix:///nonexistent", "either specify --host or --context"),
    ],
)
def test_invalid_usage_exits_with_2_and_advice(
    line: str, message: str, scripted_daemon: ScriptedDaemon, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(line.split()) == 2

    output = capsys.readouterr()
    assert message in output.err
    assert (output.out, scripted_daemon.requests) == ("", [])


@pytest.mark.parametrize(
    "line",
    [
        "-H URL rollout ls",
        "-HURL rollout ls",
        "-H=URL rollout ls",
        "rollout --host URL ls",
        "rollout ls --host=URL",
        "-D -l debug --tls=false -H URL rollout ls",
    ],
)
def test_connection_flags_work_before_and_after_the_command(
    line: str, scripted_daemon: ScriptedDaemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent")
    scripted_daemon.responses["/cluster/rollouts"] = []

    assert main(line.replace("URL", scripted_daemon.url).split()) == 0


def test_error_is_printed_without_the_grpc_prefix(
    scripted_daemon: ScriptedDaemon, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response_only(400)
        handler.end_headers()
        handler.wfile.write(json.dumps({"message": InvalidSpec("write b").message}).encode())

    scripted_daemon.responses["/cluster/rollouts"] = refuse

    assert main(["rollout", "ls"]) == 1
    assert capsys.readouterr().err == "skep rollout ls: write b\n"


def test_closed_pipe_ends_the_command_silently(scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.responses["/cluster/rollouts"] = [make_rollout()] * 5000
    command = [sys.executable, "-m", "skep", "rollout", "ls"]

    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdout.close()
        errors = process.stderr.read()

    assert (process.returncode, errors) == (141, b"")


def test_ctrl_c_ends_a_wait_and_says_what_continues(scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.responses["/services/web/rollout"] = make_rollout()
    command = [sys.executable, "-m", "skep", "rollout", "status", "--watch", "web"]

    with subprocess.Popen(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509 - a background job ignores it
    ) as process:
        process.stdout.readline()
        process.send_signal(signal.SIGINT)
        errors = process.stderr.read()

    assert process.returncode == 130
    assert errors == b"skep rollout status: interrupted; the update continues\n"


@pytest.mark.parametrize(
    "name",
    [
        "agent.cli.main:main",
        "agent.cli.take_down:main",
        "agent.cli.take_over:main",
        "agent.cli.backup_folder:format_backup_name",
        "agent.cli.backup_folder:select_backups_to_prune",
    ],
)
def test_scripts_of_earlier_releases_find_their_functions(name: str) -> None:
    module, function = name.split(":")

    assert callable(getattr(importlib.import_module(module), function))
