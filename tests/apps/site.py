"""An HTTPS client outside the cluster, behind a load balancer for all nodes."""

import http.client
import json
import socket
import ssl
from base64 import b64encode
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from itertools import count

from tests.suite.namespaces import enter_network

_CONNECT_TIMEOUT_S = 1
_TIMEOUT_S = 30


class RequestError(Exception):
    """A request got no answer, or not the one that the user needs."""


@dataclass(frozen=True)
class Site:
    """A host name. Each connection goes to the next of `addresses` that accepts it."""

    host: str
    addresses: tuple[str, ...]
    netns: str
    tls: ssl.SSLContext
    _turns: count = field(default_factory=count)

    def at(self, address):
        """Return the site at one node."""
        return replace(self, addresses=(address,))

    def get(self, path, headers=None):
        return self.request("GET", path, headers=headers)

    def post(self, path, body, headers=None):
        return self.request("POST", path, body, headers)

    def request(self, method, path, body=None, headers=None):
        """Return the answer: decoded if it is JSON, and else as text. A dict is sent as JSON."""
        with self.open(method, path, body, headers) as response:
            text = response.read().decode(errors="replace")
        is_json = "json" in response.getheader("Content-Type", "")
        return json.loads(text) if is_json and text else text

    @contextmanager
    def open(self, method, path, body=None, headers=None):
        """Yield a response of 2xx, whose body is still to be read."""
        if isinstance(body, dict | list):
            body, headers = json.dumps(body), {"Content-Type": "application/json"} | (headers or {})
        with self.connect() as stream, closing(http.client.HTTPConnection(self.host)) as client:
            client.sock = stream
            client.request(method, path, body, headers or {})
            response = client.getresponse()
            if response.status // 100 != 2:
                answer = response.getheader("Location") or response.read()[:300]
                raise RequestError(f"{method} {path}: {response.status} {answer}")
            yield response

    @contextmanager
    def connect(self):
        """Yield a TLS connection, and turn its errors into RequestError."""
        try:
            with self.tls.wrap_socket(self._balance(), server_hostname=self.host) as stream:
                yield stream
        except (OSError, http.client.HTTPException) as error:
            raise RequestError(repr(error)) from error

    def _balance(self):
        first = next(self._turns) % len(self.addresses)
        for address in self.addresses[first:] + self.addresses[:first]:
            stream = _create_socket(self.netns)
            stream.settimeout(_CONNECT_TIMEOUT_S)
            if stream.connect_ex((address, 443)) == 0:
                stream.settimeout(_TIMEOUT_S)
                return stream
            stream.close()
        raise RequestError("no node accepts a connection")


def encode_login(user, password):
    """Return the header of HTTP's basic authentication."""
    return {"Authorization": f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"}


def encode_upload(name, filename, content, **fields):
    """Return the body and the header of a form with one file."""
    parts = [f'name="{key}"\r\n\r\n{value}' for key, value in fields.items()]
    parts.append(f'name="{name}"; filename="{filename}"\r\n\r\n{content}')
    body = "".join(f"--form\r\nContent-Disposition: form-data; {part}\r\n" for part in parts)
    return f"{body}--form--\r\n", {"Content-Type": "multipart/form-data; boundary=form"}


def _create_socket(netns):
    with open(netns, "rb") as namespace, enter_network(namespace.fileno()):
        return socket.socket()
