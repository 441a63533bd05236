"""The application's user, who writes a record each second and expects to read all of them back."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

from tests.apps.site import RequestError

_INTERVAL_S = 1
_MAX_OPEN_REQUESTS = 40
_ATTEMPTS = 12
ATTEMPTS_AFTER_RESET = _MAX_OPEN_REQUESTS + _ATTEMPTS
"""A pool may have a connection for each open request, and each closed one may fail a request."""
_RETRY_S = 0.3
_PATIENCE_S = 30


class User:
    """The state of one user.

    records:   the key of each acknowledged record, by its text.
    failures:  the errors of the steady writes.
    heard:     the records that have arrived over the application's stream.
    """

    def __init__(self, application, site, name="record"):
        self.application, self.site, self._name = application, site, name
        self.records, self.failures, self.heard = {}, [], set()
        self.request_count = 0
        self._numbers = count(1)

    def write(self, site):
        """Write a record, and return its text. Errors: RequestError."""
        text = f"{self._name}-{next(self._numbers)}"
        self.records[text] = self.application.write(site, text)
        return text

    def find_write_error(self, site, attempts=_ATTEMPTS):
        """Return the error of a write that keeps failing at some node; "" if all nodes take one."""
        for address in site.addresses:
            try:
                _insist(self.write, site.at(address), attempts=attempts)
            except RequestError as error:
                return f"at {address}: {error}"
        return ""

    def find_lost(self, site, texts, attempts=_ATTEMPTS):
        """Return a description of each of these records that does not read back."""
        lost = []
        for text in texts:
            try:
                found = _insist(self.application.read, site, self.records[text], attempts=attempts)
            except RequestError as error:
                found = error
            if found != text:
                lost.append(f"{text}: {found}")
            if len(lost) == 3:  # each takes all attempts
                break
        return lost

    def forget_since(self, texts):
        """Give up all records but these, as a restore does."""
        self.records = {text: self.records[text] for text in texts}

    @contextmanager
    def write_steadily(self):
        """Begin a write each second while the block runs, even if earlier ones still wait."""
        writes = []
        with (
            ThreadPoolExecutor(_MAX_OPEN_REQUESTS) as pool,
            _repeat(lambda: writes.append(pool.submit(self._count_write))),
        ):
            yield
        for write in writes:
            write.result()

    @contextmanager
    def keep_listening(self):
        """Hold the application's stream while the block runs, and open it again when it ends."""

        def listen(stopping):
            with suppress(RequestError):
                for text in self.application.listen(self.site):
                    self.heard.add(text)
                    if stopping.is_set():
                        return

        stopping = threading.Event()
        with _repeat(lambda: listen(stopping), should_join=False):
            yield
        stopping.set()

    def _count_write(self):
        self.request_count += 1
        try:
            self.write(self.site)
        except RequestError as error:
            self.failures.append(f"{time.strftime('%X')} {error}")


def _insist(function, *arguments, attempts=_ATTEMPTS):
    deadline_s = time.monotonic() + _PATIENCE_S
    for _ in range(attempts - 1):
        with suppress(RequestError):
            return function(*arguments)
        if time.monotonic() > deadline_s:
            break
        time.sleep(_RETRY_S)
    return function(*arguments)


@contextmanager
def _repeat(function, should_join=True):
    def run():
        while not stopping.wait(_INTERVAL_S):
            function()

    stopping, thread = threading.Event(), threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        if should_join:
            thread.join()
