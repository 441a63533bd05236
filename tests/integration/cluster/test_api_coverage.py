"""A manager implements every operation of Docker's API."""

import re
from contextlib import closing
from pathlib import Path

from skep.api.access.table import find_operation
from tests.integration.node.daemon_health import UnixConnection

HOSTS = 1
NEEDS_NEW_SWARM = True
OPERATIONS = (Path(__file__).parents[2] / "data/docker-operations.txt").read_text().splitlines()[1:]
# These keep a request from waiting, or from going to Docker Hub.
QUERIES = {"/events": "?until=1", "/images/search": "?limit=x"}
BODIES = {"/auth": b"{x"}


def test_no_operation_answers_501_or_page_not_found(swarm):
    failures = {}
    for operation in OPERATIONS:
        method, template = operation.split()
        path = re.sub(r"\{\w+\}", "INVALID", template)
        assert find_operation(method, path), operation  # the response to HEAD has no message
        body = BODIES.get(path, b"{}") if method in {"POST", "PUT"} else None
        with closing(UnixConnection(swarm[0])) as connection:
            target = path + QUERIES.get(path, "")
            connection.request(method, target, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
        if response.status in {405, 501} or b"page not found" in content:
            failures[operation] = response.status, content

    assert failures == {}
    assert swarm[0].info()["ControlAvailable"]  # otherwise the swarm's routes only answered 503
