"""The request of `skep volume restore`."""

import json

from skep.client.main import main


def test_age_counts_back_from_the_managers_clock(scripted_daemon):
    scripted_daemon.responses["/info"] = {"SystemTime": "2020-01-31T12:00:00.5Z"}
    scripted_daemon.responses["/cluster/volume-restores"] = {}

    assert main(["volume", "restore", "rows", "--at", "1d", "--dry-run"]) == 0
    assert json.loads(scripted_daemon.bodies[-1])["At"] == "2020-01-30T12:00:00.500000+00:00"
