"""Place orders at a steady rate, from outside the cluster."""

import http.client
import threading
from contextlib import contextmanager
from itertools import count

from skep.process import linux

_PAUSE_S = 0.25
_TIMEOUT_S = 15


def describe_photo(number):
    """Return the contents of an order's upload."""
    return f"photo of order {number}"


class Customer:
    """Sends each order to the next of `addresses`, as a load balancer would.

    acknowledged:  the version that answered, by the order's number.
    failures:      the orders that failed while no outage was expected.
    """

    def __init__(self, addresses, first_number=1):
        self.first_number = first_number
        self.addresses = list(addresses)
        self.acknowledged = {}
        self.failures = []
        self.excused = 0
        self._expects_outage = False
        self._sending = threading.Lock()
        self._stopping = threading.Event()

    @contextmanager
    def shop(self, netns):
        """Place orders from a network namespace while the block runs."""
        thread = threading.Thread(target=self._run, args=(netns,))
        thread.start()
        try:
            yield self
        finally:
            self._stopping.set()
            thread.join()

    @contextmanager
    def avoid(self, address):
        """Send no order to an address while the block runs."""
        with self._sending:
            self.addresses.remove(address)
        yield
        self.addresses.append(address)

    @contextmanager
    def expect_outage(self):
        """Excuse the orders that fail while the block runs."""
        with self._sending:
            self._expects_outage = True
        yield
        with self._sending:
            self._expects_outage = False

    def _run(self, netns):
        with open(netns) as namespace:
            linux.setns(namespace.fileno(), linux.CLONE_NEWNET)
        for number in count(self.first_number):
            if self._stopping.wait(_PAUSE_S):
                return
            with self._sending:
                self._order(number, self.addresses[number % len(self.addresses)])

    def _order(self, number, address):
        connection = http.client.HTTPConnection(address, 8080, timeout=_TIMEOUT_S)
        try:
            connection.request("POST", f"/{number}", describe_photo(number).encode())
            response = connection.getresponse()
            status, text = response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, repr(error)
        finally:
            connection.close()
        if status == 200:
            self.acknowledged[number] = text
        elif self._expects_outage:
            self.excused += 1
        else:
            self.failures.append(f"order {number} at {address}: {status} {text}")
