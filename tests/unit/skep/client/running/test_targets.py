"""A name means the container or the service that the user has in mind."""

from __future__ import annotations

import argparse
import json

import pytest

from skep.client.connection.api_client import connect
from skep.client.connection.flags import add_connection_flags
from skep.client.main import main
from skep.client.running.targets import find_running_container, has_lost_role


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


@pytest.mark.parametrize(("node_id", "is_warned"), [("n1", True), ("", False)])
def test_prefix_of_an_id_gets_a_warning_if_the_managers_cannot_be_asked(
    node_id, is_warned, scripted_daemon, capsys
) -> None:
    def respond_unavailable(handler) -> None:
        handler.send_response_only(503)
        handler.end_headers()
        handler.wfile.write(b'{"message": "no leader"}')

    scripted_daemon.responses = {
        "/containers/db/json": {"Id": "db12", "Name": "/other", "State": {"Running": True}},
        "/tasks": respond_unavailable,
        "/info": {"Swarm": {"NodeID": node_id}},
    }
    add_connection_flags(parser := argparse.ArgumentParser())

    assert find_running_container(connect(parser.parse_args([])), "db").name == "other"
    assert ("using the container other" in capsys.readouterr().err) == is_warned


def test_service_of_another_scope_is_only_not_found(scripted_daemon, capsys) -> None:
    def respond_with_hint(handler) -> None:
        hint = "No such container: db: it is a service, so name one of its tasks, as in db.1"
        handler.send_response_only(404)
        handler.end_headers()
        handler.wfile.write(json.dumps({"message": hint}).encode())

    scripted_daemon.responses["/containers/db/json"] = respond_with_hint

    assert main(["exec", "-H", scripted_daemon.url, "db", "id"]) == 1

    assert capsys.readouterr().err == "skep exec: not found\n"


def script_group(daemon, *roles: str) -> None:
    tasks = daemon.responses["/tasks"] = []
    for slot, role in enumerate(roles, 1):
        status = {"State": "running", "Replication": {"Role": role}}
        tasks.append({"ID": f"t{slot}", "ServiceID": "db", "Slot": slot, "Status": status})
        container = {"Id": f"t{slot}", "Name": f"/db.{slot}", "State": {"Running": True}}
        daemon.responses[f"/containers/t{slot}/json"] = container


@pytest.mark.parametrize(
    ("roles", "fault"),
    [(("unknown", "standby"), "no known primary"), (("primary", "primary"), "several primaries")],
)
def test_group_without_a_single_primary_asks_for_a_member(roles, fault, scripted_daemon, capsys):
    script_group(scripted_daemon, *roles)

    assert main(["exec", "-H", scripted_daemon.url, "db", "id"]) == 1

    assert f"{fault}: see `skep service ps db`, or name a member" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        (("standby", "unknown"), False),
        (("primary", "primary"), False),
        (("primary", "unknown"), True),
        (("standby", "standby"), True),
    ],
)
def test_group_means_its_primary_until_that_loses_the_role(roles, expected, scripted_daemon):
    script_group(scripted_daemon, "standby", "primary")
    add_connection_flags(parser := argparse.ArgumentParser())
    api = connect(parser.parse_args([]))
    container = find_running_container(api, "db")

    script_group(scripted_daemon, *roles)

    assert (container.name, has_lost_role(api, container.primary)) == ("db.2", expected)


def test_port_forward_ends_after_a_switchover(scripted_daemon, capsys) -> None:
    script_group(scripted_daemon, "primary", "standby")

    def inspect_and_switch_over(handler) -> None:
        script_group(scripted_daemon, "standby", "primary")
        handler.send_response_only(200)
        handler.end_headers()
        handler.wfile.write(json.dumps(scripted_daemon.responses["/containers/t1/json"]).encode())

    scripted_daemon.responses["/containers/t1/json"] = inspect_and_switch_over

    assert main(["port-forward", "-H", scripted_daemon.url, "db", ":5432"]) == 1
    assert "db.1 is no longer the primary" in capsys.readouterr().err


def test_ps_shows_roles_only_for_a_group(scripted_daemon, capsys) -> None:
    def read_ps(*flags: str) -> str:
        main(["service", "ps", "-H", scripted_daemon.url, "--no-resolve", *flags, "db"])
        return capsys.readouterr().out

    scripted_daemon.responses["/services"] = [{"ID": "db"}]
    script_group(scripted_daemon, "primary", "standby")
    assert [line.split()[-1] for line in read_ps().splitlines()] == ["ROLE", "primary", "standby"]

    scripted_daemon.responses["/tasks"] = [{"ID": "t1"}]
    assert "role" not in (read_ps() + read_ps("--format=json")).lower()
    assert read_ps("--format={{.ID}}:{{.Role}}") == "t1:\n"
