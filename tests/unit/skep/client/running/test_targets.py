"""A name means the container or the service that the user has in mind."""

from __future__ import annotations

import argparse
import json

import pytest

from skep.client.connection.api_client import connect
from skep.client.connection.flags import add_connection_flags
from skep.client.main import main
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


def test_service_of_another_scope_is_only_not_found(scripted_daemon, capsys) -> None:
    def respond_with_hint(handler) -> None:
        hint = "No such container: db: it is a service, so name one of its tasks, as in db.1"
        handler.send_response_only(404)
        handler.end_headers()
        handler.wfile.write(json.dumps({"message": hint}).encode())

    scripted_daemon.responses["/containers/db/json"] = respond_with_hint

    assert main(["exec", "-H", scripted_daemon.url, "db", "id"]) == 1

    assert capsys.readouterr().err == "skep exec: not found\n"
