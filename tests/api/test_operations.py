"""The table of operations and the routes of each process match."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any, get_args

import pytest

from engine.builder.buildkit import client as session_client
from engine.builder.buildkit import session_auth, session_content_store
from engine.builder.buildkit.server import BuildKitServer
from manager import app as manager_app
from skep.api.access.operation import Action, Resource, Server, Transfer
from skep.api.access.table import OPERATIONS, find_operation
from tests.api.routers import ROUTERS, shape
from tests.fakes.builder import FakeBuilder

MANAGERS = (
    Server.MANAGER
    | Server.MANAGER_LOCAL
    | Server.LEADER
    | Server.LEADER_IF_REACHABLE
    | Server.HEALTH_PORT
)


def list_routes(routes: Iterable[Any]) -> list[tuple[str, str]]:
    return [(method, r.path) for r in routes for method in r.methods]


def get_routes(process: str) -> list[tuple[str, str]]:
    routes = list_routes(route for router in ROUTERS[process] for route in router.routes)
    return [route for route in routes if route[1] != "/{rest:path}"]  # it only responds 501


SERVERS = {"daemon": Server.DAEMON, "manager": MANAGERS, "standalone": Server.STANDALONE}
each_process = pytest.mark.parametrize("process", SERVERS)


def get_rows(process: str) -> set[tuple[str, str]]:
    return {(row.method, shape(row.path)) for row in OPERATIONS if row.server & SERVERS[process]}


def get_shapes(process: str) -> list[tuple[str, str]]:
    return [(method, shape(path)) for method, path in get_routes(process)]


@each_process
def test_every_route_has_a_row(process: str) -> None:
    assert set(get_shapes(process)) - get_rows(process) == set(), "see skep/api/access/table.py"


@each_process
def test_every_row_has_a_route(process: str) -> None:
    assert get_rows(process) - set(get_shapes(process)) == set()


@each_process
def test_process_has_no_duplicate_routes(process: str) -> None:
    """The second route would never be reached, so edits to it would have no effect."""
    assert [route for route, count in Counter(get_shapes(process)).items() if count > 1] == []


@each_process
def test_request_for_a_route_finds_the_row_of_that_route(process: str) -> None:
    """Otherwise a policy would judge another operation than the one that runs."""
    for method, path in get_routes(process):
        example = re.sub(r"\{[^}]*\}", "x", re.sub(r"\{\w+:path\}", "json/logs/x", path))

        match = find_operation(method, example)

        assert match is not None, example
        assert shape(match[0].path) == shape(path)


def test_fastapi_chooses_the_route_of_the_row_that_a_request_finds() -> None:
    """FastAPI takes the first match, and the table the most specific one."""
    routes = [route for router in manager_app.ROUTERS for route in router.routes]
    words = {word for route in routes for word in route.path.split("/") if "{" not in word}
    values = [*words, *(f"x/{word}" for word in words)]

    for (method, path), value in itertools.product(list_routes(routes), values):
        example = re.sub(r"\{[^}]*\}", value, path)
        matching = (r.path for r in routes if method in r.methods and r.path_regex.match(example))
        if (chosen := next(matching, None)) is not None:
            match = find_operation(method, example)
            assert (match and shape(match[0].path)) == shape(chosen), example


def test_buildkit_calls_match_their_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    server = BuildKitServer(FakeBuilder(tmp_path).create_server(monkeypatch)._env)

    rows = {row.path for row in OPERATIONS if Server.BUILDKIT in row.server}

    assert set(server.methods) == rows


def test_session_calls_match_their_rows() -> None:
    methods = {
        value
        for module in (session_client, session_auth, session_content_store)
        for value in vars(module).values()
        if isinstance(value, str) and re.fullmatch(r"/\w+(\.\w+)+/\w+", value)
    }

    assert methods == {row.path for row in OPERATIONS if Server.BUILD_CLIENT in row.server}


def test_names_and_routes_are_unique() -> None:
    assert len({row.name for row in OPERATIONS}) == len(OPERATIONS)
    assert len({shape(row.route) for row in OPERATIONS}) == len(OPERATIONS)


def test_actions_and_resources_are_known() -> None:
    assert {row.action for row in OPERATIONS} <= set(get_args(Action))
    assert {row.resource for row in OPERATIONS} <= set(get_args(Resource))


def test_leader_serves_no_streams() -> None:
    """A follower forwards only complete requests and responses."""
    rows = [row for row in OPERATIONS if row.server & (Server.LEADER | Server.LEADER_IF_REACHABLE)]

    assert [row.name for row in rows if row.transfer is not Transfer.BUFFERED] == []
