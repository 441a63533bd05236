"""`skep cluster tls` over the port that it would close."""

import pytest

from skep.client.commands.cluster import tls as cluster_tls
from skep.client.main import main


@pytest.mark.parametrize(
    ("is_allowed", "text"), [(True, "add --force"), (False, "you may not change the TLS port")]
)
def test_force_is_advised_only_to_a_user_who_may_close_the_port(
    scripted_daemon, monkeypatch, capsys, is_allowed, text
):
    monkeypatch.setattr(cluster_tls, "_ends_own_connection", lambda *_: True)
    scripted_daemon.responses["/cluster/tls"] = {"IsEnabled": True, "Port": 2376}
    scripted_daemon.responses["/access/can-i"] = {"IsAllowed": is_allowed}

    assert main(["cluster", "tls", "--off"]) == 1
    assert text in capsys.readouterr().err
