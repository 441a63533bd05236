"""`skep wireguard` claims encryption only when it is complete, and asks before it ends."""

import io

import pytest

from skep.client.main import main

PATH = "/cluster/wireguard"
ON = {"IsEnabled": True, "Phase": "on", "IsEncrypted": True}


class Terminal(io.StringIO):
    """Input that a user types."""

    def isatty(self):
        return True


def test_status_names_relays_unreachable_peers_and_late_nodes(scripted_daemon, capsys):
    first = {"HasReport": True, "Implementation": "kernel", "DirectPeerCount": 1}
    first |= {"RelayedPeers": {"b": "c"}, "UnreachablePeers": ["d"], "Address": "251.0.0.1"}
    nodes = [{"NodeID": id_, "Name": f"host-{id_}", "IsDown": id_ == "e"} for id_ in "abcde"]
    scripted_daemon.responses[PATH] = ON | {"Nodes": [nodes[0] | first, *nodes[1:]]}

    assert main(["wireguard", "status"]) == 0

    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert lines[3] == "host-a 251.0.0.1 kernel - 1 1 (host-b via host-c) 1 (host-d)"
    assert lines[-1] == "host-e is down, and switches to WireGuard when it returns"


def test_enable_does_not_succeed_before_the_last_node_has_confirmed(scripted_daemon, capsys):
    status = ON | {"IsEncrypted": False, "WaitingFor": ["host-b to confirm the phase on"]}
    scripted_daemon.responses |= {PATH: status, f"{PATH}/enable": status}

    assert main(["wireguard", "enable", "--timeout", "1ms"]) == 4

    output = "".join(capsys.readouterr())
    assert "waiting: host-b to confirm the phase on" in output
    assert "is encrypted" not in output


def test_enable_fails_if_somebody_cancels_it(scripted_daemon):
    scripted_daemon.responses |= {PATH: {}, f"{PATH}/enable": {"IsEnabled": True}}

    assert main(["wireguard", "enable"]) == 1


@pytest.mark.parametrize(
    ("flags", "stdin", "is_sent"),
    [
        ([], Terminal("y\n"), True),
        ([], Terminal("\n"), False),
        ([], io.StringIO("y\n"), False),
        (["--yes"], io.StringIO(), True),
    ],
)
def test_disable_needs_consent(scripted_daemon, monkeypatch, flags, stdin, is_sent):
    scripted_daemon.responses |= {PATH: ON, f"{PATH}/disable": {}}
    monkeypatch.setattr("sys.stdin", stdin)

    assert main(["wireguard", "disable", "--detach", *flags]) == (0 if is_sent else 1)
    assert any("/disable" in request for request in scripted_daemon.requests) == is_sent


@pytest.mark.parametrize(("flags", "query"), [([], ""), (["--force"], "?force=1")])
def test_only_force_asks_the_managers_to_skip_their_checks(scripted_daemon, flags, query):
    scripted_daemon.responses |= {PATH: ON, f"{PATH}/disable": {}}

    assert main(["wireguard", "disable", "--detach", "--yes", *flags]) == 0
    assert scripted_daemon.requests[-1].endswith(f"/disable{query}")
