"""`skep volume prune` deletes only what its user has seen and confirmed."""

import io

import pytest

from skep.client.main import main
from tests.fakes.scripted_daemon import serve_script

PRUNE = "/cluster/volumes/prune"


def build_copy(outcome, reason=""):
    copy = {"Name": "rows.moved-1", "Node": "node2", "NodeID": "n2", "IsKept": True}
    return {"ID": "c1", "Volume": "rows", "Copy": copy, "Outcome": outcome, "Reason": reason}


@pytest.fixture
def daemon():
    with serve_script() as daemon:
        yield daemon


@pytest.mark.parametrize(
    ("flags", "answer", "status", "requests"),
    [
        ([], "y\n", 0, 2),
        ([], "\n", 1, 1),
        ([], "", 1, 1),
        (["--force", "rows"], "", 1, 1),
        (["-y"], "", 0, 1),
    ],
)
def test_prune_asks_unless_told_not_to(daemon, monkeypatch, flags, answer, status, requests):
    daemon.responses[PRUNE] = [build_copy("removable")]
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))

    assert main(["-H", daemon.url, "volume", "prune", *flags]) == status
    assert len([request for request in daemon.requests if PRUNE in request]) == requests


@pytest.mark.parametrize(("names", "status"), [([], 0), (["rows"], 1)])
def test_spared_copy_fails_only_a_prune_that_names_it(daemon, capsys, names, status):
    daemon.responses[PRUNE] = [build_copy("spared", "it may be the last data of rows")]

    assert main(["-H", daemon.url, "volume", "prune", *names]) == status
    assert "spared: it may be the last data of rows" in capsys.readouterr().out
