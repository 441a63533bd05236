"""Steady requests to every machine: orders, and pages through the gateway and the routing mesh."""

import http.client
import threading
import time
from contextlib import contextmanager
from enum import StrEnum
from itertools import count
from typing import NamedTuple

from skep.process import linux
from tests.integration.application.customer import describe_photo

_TIMEOUT_S = 10
# Requests fail without a break if the next failure begins within this time of the last one's end.
_BREAK_S = 3


class Route(StrEnum):
    """An order goes to the shop, and the others to the catalog."""

    ORDER = "order"
    GATEWAY = "gateway"
    MESH = "mesh"


_PORTS = {Route.ORDER: 8080, Route.GATEWAY: 80, Route.MESH: 8081}
_PAUSES_S = {Route.ORDER: 2.0, Route.GATEWAY: 0.4, Route.MESH: 0.4}


class Failure(NamedTuple):
    """A failed request. The times are those of `time.monotonic`."""

    route: Route
    hostname: str
    started_s: float
    ended_s: float
    error: str


class Traffic:
    """One client for each route and machine, with one request at a time.

    orders:  the numbers of the acknowledged orders.
    """

    def __init__(self, machines):
        self.orders = []
        self.sent = 0
        self._clients = [(route, machine) for route in Route for machine in machines]
        self._failures = []
        self._answers = {(route, m.hostname): (0, None) for route, m in self._clients}
        self._numbers = count(1)
        self._stopping = threading.Event()

    @contextmanager
    def run(self, netns):
        """Send requests from a network namespace while the block runs."""
        threads = [threading.Thread(target=self._run, args=(netns, *c)) for c in self._clients]
        for thread in threads:
            thread.start()
        try:
            yield self
        finally:
            self._stopping.set()
            for thread in threads:
                thread.join()

    def take_failures(self):
        """Return the failures since the last call."""
        failures, self._failures = self._failures, []
        return failures

    def find_longest_outage(self):
        """Return when the first and the last failed request began, of a client that fails now."""
        outages = {}
        for failure in self._failures.copy():
            client = failure.route, failure.hostname
            first, last = outages.get(client, (failure, failure))
            is_new = failure.started_s - last.ended_s > _BREAK_S
            outages[client] = failure if is_new else first, failure
        spans = [
            (first.started_s, last.started_s)
            for client, (first, last) in outages.items()
            if self._answers[client][1] is None
        ]
        return max(spans, key=lambda span: span[1] - span[0], default=(0, 0))

    def list_answers(self, since_s):
        """Return each client's last answer; None if it failed, or began before `since_s`."""
        return {
            client: text if started_s >= since_s else None
            for client, (started_s, text) in self._answers.items()
        }

    def _run(self, netns, route, machine):
        with open(netns) as namespace:
            linux.setns(namespace.fileno(), linux.CLONE_NEWNET)
        while not self._stopping.wait(_PAUSES_S[route]):
            started_s = time.monotonic()
            status, text = self._send(route, machine.address)
            self.sent += 1
            if status != 200:
                error = f"{status} {text}"[:120]
                failure = Failure(route, machine.hostname, started_s, time.monotonic(), error)
                self._failures.append(failure)
            self._answers[route, machine.hostname] = started_s, text if status == 200 else None

    def _send(self, route, address):
        connection = http.client.HTTPConnection(address, _PORTS[route], timeout=_TIMEOUT_S)
        number = next(self._numbers) if route is Route.ORDER else None
        try:
            if number is None:
                connection.request("GET", "/", headers={"Host": "catalog.test"})
            else:
                connection.request("POST", f"/{number}", describe_photo(number).encode())
            response = connection.getresponse()
            status, text = response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, type(error).__name__
        finally:
            connection.close()
        if status == 200 and number is not None:
            self.orders.append(number)
        return status, text
