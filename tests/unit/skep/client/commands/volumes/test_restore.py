"""The request of `skep volume restore`."""

import json

import pytest

from skep.client.main import main
from skep.process.times import DAY_NS


@pytest.mark.parametrize(("time", "query"), [("1d ago", f"age={DAY_NS}"), ("2020-01-30", "")])
def test_age_goes_to_the_leader_beside_a_time_for_older_ones(scripted_daemon, time, query):
    scripted_daemon.responses["/cluster/volume-restores"] = {}

    assert main(["volume", "restore", "rows", "--at", time, "--dry-run"]) == 0
    assert scripted_daemon.requests[-1].partition("?")[2] == query
    assert "At" in json.loads(scripted_daemon.bodies[-1])
