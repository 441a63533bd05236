"""`skep volume prune` deletes only what its user has seen and confirmed."""

import io
import json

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


GROUP_COPIES = [
    {"Name": name, "Node": node, "NodeID": node, "IsKept": True, "Size": 1024, "PartOf": part_of}
    for name, node, part_of in [
        ("state-1.replaced-1", "n1", "rows.replaced-1"),
        ("rows.replaced-1", "n1", ""),
        ("rows-2.replaced-1", "n2", "rows.replaced-1"),
    ]
]


def test_group_has_the_homes_of_its_members_and_one_copy(daemon, capsys):
    members = [{"Name": "", "Home": f"n{n}", "Volumes": [], "IsMissing": n == 2} for n in (1, 2)]
    row = {"Name": "rows", "Members": members, "Copies": GROUP_COPIES}
    daemon.responses["/cluster/volumes"] = {"Items": [row], "Total": 1}

    assert main(["-H", daemon.url, "volume", "ls"]) == 0
    assert "n1, n2 (missing) n1+n2 (kept, 3KiB)" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("flags", [[], ["--all"], ["-q"], ["--json"], ["--format", "{{.Name}}"]])
def test_only_the_plain_table_joins_members(daemon, flags):
    daemon.responses["/cluster/volumes"] = {"Items": [], "Total": 0}

    assert main(["-H", daemon.url, "volume", "ls", *flags]) == 0
    assert any("groups=true" in request for request in daemon.requests) == (not flags)


def test_prune_shows_one_copy_of_a_group_and_deletes_its_parts(daemon, monkeypatch, capsys):
    daemon.responses[PRUNE] = [
        {"ID": copy["Name"], "Volume": "", "Copy": copy, "Outcome": "removable"}
        for copy in GROUP_COPIES
    ]
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))

    assert main(["-H", daemon.url, "volume", "prune"]) == 0
    output = capsys.readouterr()
    assert [line.split()[:2] for line in output.out.splitlines()[1:]] == [
        ["n1+n2", "rows.replaced-1"]
    ]
    assert "Delete 1 copy" in output.err
    assert len(json.loads(daemon.bodies[-1])["IDs"]) == 3
