"""A webhook receiver: an HTTPS server on a host's loopback that approves and records each POST.

Run as a program with the argument DIRECTORY, it prints its port, and serves until it is killed.
"""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from tests.integration.cluster.host import Host

_LOG = "requests.jsonl"


class Post(NamedTuple):
    """A request that the receiver got."""

    path: str
    authorization: str
    body: dict[str, Any]


class Receiver(NamedTuple):
    """A running receiver."""

    address: str
    directory: Path

    def requests(self, path: str) -> list[Post]:
        """Return the requests to a path so far."""
        *lines, _unfinished = (self.directory / _LOG).read_text().split("\n")
        return [post for line in lines if (post := Post(*json.loads(line))).path == path]

    def list_events(self, path: str, name: str) -> list[str]:
        """Return the events of the notifications about one object's problems."""
        notifications = (n for post in self.requests(path) for n in post.body["Notifications"])
        return [n["Event"] for n in notifications if n["Name"] == name]


def write_certificate(directory: Path, name: str) -> None:
    """Write NAME.pem and NAME.key: a self-signed certificate for 127.0.0.1, as users make one."""
    subprocess.run(
        [
            "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
            "-nodes", "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", f"{name}.key", "-out", f"{name}.pem",
        ],
        cwd=directory, check=True, capture_output=True,
    )  # fmt: skip


def server_context(directory: Path, name: str) -> ssl.SSLContext:
    """Return a server's context for a certificate of `write_certificate`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / f"{name}.pem", directory / f"{name}.key")
    return context


@contextmanager
def run_receiver(host: Host, directory: Path) -> Iterator[Receiver]:
    """Run a receiver while the block runs; its certificate is `ca.pem` in the directory."""
    write_certificate(directory, "ca")
    (directory / _LOG).write_text("")
    namespace = f"/run/netns/{host.network.namespace(host.number)}"
    command = ["nsenter", f"--net={namespace}", sys.executable, "-m", __name__, str(directory)]
    root = Path(__file__).parents[3]
    with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Receiver(f"https://127.0.0.1:{int(process.stdout.readline())}", directory)
        finally:
            process.kill()


def _serve(directory: Path) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            with (directory / _LOG).open("a") as log:
                log.write(
                    json.dumps([self.path, self.headers.get("Authorization", ""), body]) + "\n"
                )
            self.send_response(204)
            self.end_headers()

    server = HTTPServer(("127.0.0.1", 0), Handler)
    server.socket = server_context(directory, "ca").wrap_socket(server.socket, server_side=True)
    sys.stdout.write(f"{server.server_port}\n")
    sys.stdout.flush()
    server.serve_forever()


if __name__ == "__main__":
    _serve(Path(sys.argv[1]))
