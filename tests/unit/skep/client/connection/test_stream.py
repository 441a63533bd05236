"""The errors of a connection through ssh name the way out."""

import sys
from contextlib import redirect_stderr

import pytest

from skep.client.connection import api_client, ssh
from skep.client.login.contexts import LoginContext
from skep.client.main import main

REFUSED = "ssh: connect to host node1 port 22: Connection refused"
DENIED = (
    "cannot reach /run/skep.sock: Permission denied. Only root and the socket's group may use it"
)


@pytest.fixture
def fail_ssh(monkeypatch):
    """Replace ssh by a program that prints an error and fails."""

    def fail(message):
        script = "import sys; sys.stdin.buffer.read(1); sys.exit(sys.argv[1])"
        command = [sys.executable, "-c", script, message]
        monkeypatch.setattr(ssh, "build_ssh_command", lambda *_: command)

    return fail


def test_unreachable_context_of_cluster_init_names_another_manager(tmp_path, fail_ssh, capsys):
    LoginContext(tmp_path, "node1").write_address("ssh://admin@node1/run/skep.sock", "Skep cluster")
    fail_ssh(REFUSED)

    assert main(["--config", str(tmp_path), "--context", "node1", "node", "ls"]) == 1
    assert "skep cluster init admin@MANAGER" in capsys.readouterr().err


def test_unreachable_host_flag_gets_no_advice_on_contexts(fail_ssh, capsys):
    fail_ssh(REFUSED)

    assert main(["-H", "ssh://admin@node1/run/skep.sock", "node", "ls"]) == 1
    assert capsys.readouterr().err.endswith(f"{REFUSED}\n")


def test_refused_socket_behind_ssh_names_sudo(fail_ssh, capsys):
    fail_ssh(DENIED)

    assert main(["-H", "ssh://admin@node2", "node", "ls"]) == 1
    assert "ssh admin@node2 sudo skep" in capsys.readouterr().err


def test_terminal_shows_which_daemon_has_not_answered(tmp_path, monkeypatch):
    """The connection fails only once the notice is in the file that stands for the terminal."""
    screen = tmp_path / "screen"
    command = ["timeout", "10", "sh", "-c", f"until [ -s {screen} ]; do :; done; exit 255"]
    monkeypatch.setattr(ssh, "build_ssh_command", lambda *_: command)
    monkeypatch.setattr(api_client, "_NOTICE_DELAY_S", 0)
    with screen.open("w", buffering=1) as terminal, redirect_stderr(terminal):
        terminal.isatty = lambda: True
        assert main(["-H", "ssh://admin@node1", "node", "ls"]) == 1

    assert screen.read_text().startswith("Waiting for an answer from ssh://admin@node1")
