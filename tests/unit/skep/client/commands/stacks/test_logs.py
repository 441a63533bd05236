"""`--tail` for each service."""

from __future__ import annotations

import json
from http.server import BaseHTTPRequestHandler

import pytest

from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon


def line(task: str, second: int, **fields: str) -> dict[str, str]:
    origin = {"Service": task.partition(".")[0], "Task": task, "TaskID": task, "Node": "n"}
    return (
        origin
        | {"Time": f"2026-01-01T00:00:0{second}Z", "Stream": "stdout", "Text": f"{task}@{second}"}
        | fields
    )


BACKLOG = [line("db.1", 1), line("web.1", 2), line("web.2", 3), line("web.2", 3), line("web.1", 4)]
TAIL = "db.1@1 web.2@3 web.1@4"


@pytest.mark.parametrize(
    ("flags", "responses", "expected"),
    [
        ("", [BACKLOG], (0, "db.1@1 web.1@2 web.2@3 web.2@3 web.1@4")),
        ("--tail-per service", [BACKLOG], (0, TAIL)),
        ("--tail-per service", [[*BACKLOG, line("", 0, Error="a node is down")]], (1, TAIL)),
        ("--tail-per service -f", [BACKLOG, [*BACKLOG, line("web.3", 0)]], (1, f"{TAIL} web.3@0")),
    ],
    ids=["per task", "per service", "missing node", "new line from a slow clock"],
)
def test_tail_keeps_the_last_lines(
    scripted_daemon: ScriptedDaemon,
    capsys: pytest.CaptureFixture[str],
    flags: str,
    responses: list[list[dict[str, str]]],
    expected: tuple[int, str],
) -> None:
    remaining = iter(responses)

    def respond(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response_only(200)
        handler.end_headers()
        handler.wfile.write("\n".join(map(json.dumps, next(remaining))).encode())

    scripted_daemon.responses["/stacks/shop/logs"] = respond

    code = main(["stack", "logs", "shop", "--tail=2", "--format={{.Text}}", *flags.split()])

    assert (code, " ".join(capsys.readouterr().out.split())) == expected
