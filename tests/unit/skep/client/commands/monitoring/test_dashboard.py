"""The command `skep dashboard`: arguments, checks of the daemon, addresses and the browser."""

from __future__ import annotations

import json
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.api.errors import NotFound, SkepError, Unauthenticated
from skep.api.swarm_errors import ManagerNotReady, ManagerRequired, NotManager
from skep.client.commands.monitoring.dashboard import parse_page
from skep.client.main import main
from tests.support.loopback_dashboard import PageClient


@pytest.fixture(autouse=True)
def responses(scripted_daemon) -> dict[str, object]:
    scripted_daemon.responses = {"/access/whoami": {}, "/cluster/status": {}}
    return scripted_daemon.responses


def refuse(error: SkepError):
    text = f"HTTP/1.1 {error.http} \r\n\r\n{json.dumps({'message': error.message})}"
    return lambda handler: handler.wfile.write(text.encode())


@contextmanager
def start(*arguments: str, default_port: int = 0) -> Iterator[subprocess.Popen[str]]:
    code = (
        f"from skep.client.commands.monitoring import dashboard\n"
        f"dashboard.DEFAULT_PORT = {default_port}\n"
        "from skep.client.main import main; raise SystemExit(main())"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code, "dashboard", *arguments],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip
        try:
            yield process
        finally:
            process.terminate()
            process.wait()
    assert process.returncode == 130


@pytest.mark.parametrize(
    ("text", "page"),
    [
        ("/", ""),
        ("/nodes/a b", "nodes/a%20b"),
        ("https://node.test:2376/dashboard/services?q=a%20b#code=old", "services?q=a%20b"),
    ],
)
def test_page_may_be_a_shared_address(text: str, page: str) -> None:
    assert parse_page(text) == page


@pytest.mark.parametrize(("word", "text"), [("web", "unknown page"), ("--port=65536", "0 to")])
def test_invalid_argument_is_a_usage_error(word: str, text: str, capsys) -> None:
    assert main(["dashboard", word]) == 2
    assert text in capsys.readouterr().err


@pytest.mark.parametrize(
    ("path", "error", "text"),
    [
        ("/access/whoami", NotFound("page not found"), "Docker's daemon, or a Skep older"),
        ("/access/whoami", Unauthenticated("the token has expired"), "the token has expired"),
        ("/cluster/status", NotManager(), "not part of a swarm"),
        ("/cluster/status", ManagerRequired(), "is a worker"),
    ],
)
def test_unsuitable_daemon_is_explained(path, error, text, responses, capsys) -> None:
    responses[path] = refuse(error)

    assert main(["dashboard", "--no-open", "--port=0"]) == 1
    assert text in capsys.readouterr().err


def test_only_the_default_port_gives_way_to_a_free_one(capsys) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]

        assert main(["dashboard", "--no-open", f"--port={port}"]) == 1
        assert f"cannot listen on port {port}" in capsys.readouterr().err
        with start("--no-open", default_port=port) as process:
            assert PageClient(process.stdout.readline()).log_in().status == 200


def test_enter_prints_another_address_even_without_a_ready_manager(responses) -> None:
    responses["/cluster/status"] = refuse(ManagerNotReady())
    with start("--no-open", "nodes") as process:
        process.stdin.write("\n")
        process.stdin.close()

        for _ in range(2):
            address = process.stdout.readline()
            assert re.fullmatch(r"http://127.0.0.1:\d+/dashboard/nodes#code=[\w-]{32}\n", address)
            assert PageClient(address).log_in().status == 200


def test_requests_carry_the_users_token(responses, monkeypatch) -> None:
    monkeypatch.setenv("SKEP_TOKEN", "skep_abc")
    responses["/nodes/a"] = lambda handler: handler.wfile.write(
        f"HTTP/1.1 200 OK\r\n\r\n{handler.headers['Authorization']}".encode()
    )
    with start("--no-open") as process:
        page = PageClient(process.stdout.readline())
        page.log_in()

        assert page.call("GET /nodes/a").body == b"Bearer skep_abc"


def test_browser_gets_its_code_in_a_private_file(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("BROWSER", "echo")
    monkeypatch.setenv("HOME", str(tmp_path))
    with start() as process:
        process.stdout.readline()
        file = Path(process.stdout.readline().strip().removeprefix("file://"))

        assert file.stat().st_mode & 0o777 == 0o600
        assert PageClient(re.findall('url=(.*?)"', file.read_text())[0]).log_in().status == 200
    assert not file.exists()
