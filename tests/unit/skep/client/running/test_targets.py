"""A name means the container or the service that the user has in mind."""

from __future__ import annotations

import argparse

import pytest

from skep.client.connection.api_client import connect
from skep.client.connection.flags import add_connection_flags
from skep.client.running.targets import find_running_container


@pytest.mark.parametrize(
    ("name", "has_service", "expected"),
    [("/other", True, "db.1.task"), ("/other", False, "other"), ("/db", True, "db")],
)
def test_service_comes_before_a_prefix_of_a_containers_id(
    name, has_service, expected, scripted_daemon
) -> None:
    scripted_daemon.responses = {
        "/containers/db/json": {"Id": "db12", "Name": name, "State": {"Running": True}},
        "/containers/task/json": {"Id": "34", "Name": "/db.1.task", "State": {"Running": True}},
        "/tasks": [{"ID": "task", "Status": {"State": "running"}}] if has_service else None,
    }
    add_connection_flags(parser := argparse.ArgumentParser())

    assert find_running_container(connect(parser.parse_args([])), "db").name == expected
