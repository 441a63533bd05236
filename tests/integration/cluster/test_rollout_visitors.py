"""Rollouts as a site's visitors see them: whole responses, whole pages and long requests."""

from __future__ import annotations

import http.client
from contextlib import closing, suppress

import pytest

from tests.integration.cluster.gateway import Connection, get, host_netns, needs_haproxy
from tests.integration.cluster.services import (
    HEALTH_CHECK,
    create_service,
    remove_services,
    rollout_state,
    update,
    wait_for_tasks,
)
from tests.integration.cluster.task_networks import try_http_get
from tests.support.waiting import wait_until

PORT = 8091
# Each version has only its own script. The version `cut` ends its reports early. `slow` outlasts
# the time after which nodes reset the connections to a failed version.
SITE = r"""
mkdir -p /w/cgi-bin; cd /w; echo $WORD | tee index.html > $WORD.js
length=4; [ $WORD != cut ] || length=99
head="printf 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: $length\r\n\r\n'"
printf '%s\n' '#!/bin/sh' "$head; printf done" > cgi-bin/report
printf '%s\n' '#!/bin/sh' "$head; sleep 12; printf done" > cgi-bin/slow
chmod +x cgi-bin/*; exec httpd -f -p 80 -h /w
"""
CANARY = ("http.port=80", "rollout.strategy=canary", "rollout.steps=50:pause,100")


@pytest.fixture
def site(swarm):
    """Yield the way to the published port."""
    yield host_netns(swarm[0]), swarm[1].address, PORT
    remove_services(swarm)


def release(manager, site, word, labels):
    """Run the version `old`, and start the rollout of another."""
    flags = [flag for label in labels for flag in ("--label", f"skep.{label}")]
    create_service(
        manager, "web", "-p", f"{PORT}:80", *HEALTH_CHECK, *flags, "-e", "WORD=old",
        "busybox", "sh", "-c", SITE,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 1)
    wait_until(lambda: try_http_get(*site).strip() == "old", "the first answer")
    update(manager, word)
    wait_until(lambda: "paused" in rollout_state(manager), "the gate", 60)


@needs_haproxy
def test_canary_whose_responses_break_off_is_aborted(swarm, site):
    release(swarm[0], site, "cut", CANARY)

    def is_aborted():
        for _ in range(10):
            with suppress(OSError, http.client.HTTPException):
                get(*site, "/cgi-bin/report")
        return "aborted" in rollout_state(swarm[0])

    wait_until(is_aborted, "the abort", 60)
    assert "errors: " in swarm[0].skep("rollout", "status", "web")


@needs_haproxy
def test_browser_gets_the_assets_of_its_page_in_a_canary(swarm, site):
    release(swarm[0], site, "new", CANARY)
    wait_until(lambda: try_http_get(*site).strip() == "new", "a page of the canary")
    visits = set()

    for _ in range(40):
        page = get(*site, "/", {"Accept": "text/html"})
        word, cookie = page.body.decode().strip(), page.headers["set-cookie"].partition(";")[0]
        visits.add((word, get(*site, f"/{word}.js", {"Cookie": cookie}).status))

    assert visits == {("old", 200), ("new", 200)}


def test_request_in_progress_outlives_a_blue_green_switch_without_the_gateway(swarm, site):
    release(swarm[0], site, "new", ("rollout.strategy=blue-green", "rollout.steps=0:pause,100"))

    with closing(Connection(*site, timeout_s=60)) as connection:
        connection.request("GET", "/cgi-bin/slow")
        response = connection.getresponse()
        swarm[0].skep("rollout", "promote", "web")
        wait_until(lambda: try_http_get(*site).strip() == "new", "the switch")

        assert response.read() == b"done"
