#!/usr/bin/env python3
"""A small shop. It runs in containers as `shop web`, `worker`, `migrate` or `sql`.

An order is an upload, a row and a queued job. The worker reads the upload, and marks the row as
shipped. So an order ships only if all three stores keep their data, and the volume is shared.
With `shop worker --requeue`, the queue may be lost: the worker refills it from the rows.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

RELEASE = "1"
VERSION = os.environ.get("VERSION", RELEASE)
UPLOADS = "/uploads"
REQUEUE_INTERVAL_S = 10
STOPPING = threading.Event()


def query(sql):
    """Run SQL in a new connection, so that a wrong password shows at once."""
    with open("/run/secrets/database_url") as secret:
        url = secret.read().strip()
    command = ["psql", "-XAtqw", "-v", "ON_ERROR_STOP=1", url, "-c", sql]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    except subprocess.TimeoutExpired:
        raise OSError("the database does not answer") from None
    if result.returncode != 0:
        raise OSError(result.stderr.strip())
    return result.stdout


def call_redis(command):
    """Send an inline command; return the reply's text, or None for a missing value."""
    with socket.create_connection(("redis", 6379), 5) as connection:
        connection.sendall(command.encode() + b"\r\n")
        with connection.makefile() as replies:
            reply = replies.readline().strip()
            if not reply or reply.startswith("-"):
                raise OSError(f"Redis answered {reply!r}")
            if reply in ("$-1", "*-1"):
                return None
            return replies.readline().strip() if reply.startswith("$") else reply[1:]


def read_upload(number):
    """Return the upload of an order, or None if it is missing."""
    try:
        with open(f"{UPLOADS}/{number}") as upload:
            return upload.read()
    except FileNotFoundError:
        return None


class Handler(BaseHTTPRequestHandler):
    """`POST /NUMBER` places an order, and `GET /NUMBER` returns its upload.

    Any other `GET` answers with the version.
    """

    def do_GET(self):
        if not self.path[1:].isdecimal():
            self._answer(200, VERSION)
        elif (photo := read_upload(int(self.path[1:]))) is None:
            self._answer(404, "no such upload")
        else:
            self._answer(200, photo)

    def do_POST(self):
        number = int(self.path[1:])
        photo = self.rfile.read(int(self.headers["Content-Length"]))
        try:
            with open(f"{UPLOADS}/{number}", "wb") as upload:
                upload.write(photo)
                upload.flush()
                os.fsync(upload.fileno())  # or a power cut could leave a row without its upload
            # A customer may repeat an order whose answer was lost.
            query(f"insert into orders (number) values ({number}) on conflict do nothing")
            call_redis(f"RPUSH orders {number}")
        except OSError as error:
            print(f"order {number} failed: {error}", file=sys.stderr, flush=True)
            self._answer(500, str(error))
        else:
            self._answer(200, VERSION)

    def log_message(self, *_):
        pass

    def _answer(self, status, text):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


class Server(ThreadingHTTPServer):
    """A server that finishes its requests when it stops."""

    daemon_threads = False
    request_queue_size = 512  # with the default of 5, a short stall turns connections away


def serve():
    """Serve until SIGTERM, and then finish the requests that have begun."""
    with Server(("", 8000), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        STOPPING.wait()
        server.shutdown()


def work(*options):
    """Ship orders. A job leaves the queue after its work is stored, or if its upload is missing."""
    requeue_at = 0
    while not STOPPING.is_set():
        try:
            if (number := call_redis("LINDEX orders 0")) is not None:
                if (photo := read_upload(number)) is None:
                    print(f"order {number} has no upload", file=sys.stderr, flush=True)
                else:
                    query(f"update orders set shipped = '{photo}' where number = {number}")
                call_redis(f"LREM orders 1 {number}")
                continue
            if "--requeue" in options and time.monotonic() >= requeue_at:
                for number in query("select number from orders where shipped is null").split():
                    call_redis(f"RPUSH orders {number}")
                requeue_at = time.monotonic() + REQUEUE_INTERVAL_S
        except OSError as error:
            print(error, file=sys.stderr, flush=True)
        STOPPING.wait(0.5)


def migrate():
    """Record this run, and add the release's column. A release named `N-broken` fails."""
    query(
        "create table if not exists orders (number int primary key, shipped text);"
        "create table if not exists migrations (id serial, version text);"
        f"insert into migrations (version) values ('{VERSION}')"
    )
    column = f"since_{VERSION.split('-')[0]}"
    kind = "no_such_type" if VERSION.endswith("-broken") else "text"
    try:
        query(f"alter table orders add column if not exists {column} {kind}")
    except OSError as error:
        sys.exit(str(error))


def main():
    """Run the part that the arguments name."""
    part, *arguments = sys.argv[1:]
    if part in ("web", "worker"):
        signal.signal(signal.SIGTERM, lambda *_: STOPPING.set())
    parts = {"web": serve, "worker": work, "migrate": migrate, "sql": query}
    print(parts[part](*arguments) or "", end="")


if __name__ == "__main__":
    main()
