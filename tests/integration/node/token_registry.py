"""A real registry with token authentication, and a token server with one valid user."""

from __future__ import annotations

import base64
import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding

from tests.integration.node.registry import RegistryServer, run_registry
from tests.support.authority import Authority

_ISSUER, _SERVICE = "test", "registry"


@dataclass
class TokenServer:
    """Issues tokens for any scope. `users` records the credentials of each request."""

    ca: Authority = field(default_factory=Authority)
    users: list[tuple[str, str]] = field(default_factory=list)

    def token(self, scopes: list[str]) -> str:
        """Return a signed token (RFC 7519) for scopes such as `repository:x:pull,push`."""
        parts = [scope.split(":") for scope in scopes]
        access = [{"type": a, "name": b, "actions": c.split(",")} for a, b, c in parts]
        now = int(time.time())
        claims = {
            "iss": _ISSUER, "aud": _SERVICE, "sub": "", "jti": "1",
            "iat": now, "nbf": now - 60, "exp": now + 300, "access": access,
        }  # fmt: skip
        der = self.ca.certificate.public_bytes(Encoding.DER)
        head = {"typ": "JWT", "alg": "ES256", "x5c": [base64.b64encode(der).decode()]}
        signed = ".".join(_base64url(json.dumps(part).encode()) for part in (head, claims))
        numbers = decode_dss_signature(self.ca.key.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        return f"{signed}.{_base64url(b''.join(number.to_bytes(32, 'big') for number in numbers))}"


@contextmanager
def run_token_registry(
    directory: Path, user: str, password: str
) -> Iterator[tuple[RegistryServer, TokenServer]]:
    """Run a registry for one user while the block runs."""
    tokens = TokenServer()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            _, _, basic = self.headers.get("Authorization", "").partition(" ")
            name, _, secret = base64.b64decode(basic).decode().partition(":")
            self._respond(parse_qsl(urlsplit(self.path).query), name, secret)

        def do_POST(self) -> None:
            form = self.rfile.read(int(self.headers["Content-Length"])).decode()
            fields = dict(parse_qsl(form))
            self._respond(parse_qsl(form), fields.get("username", ""), fields.get("password", ""))

        def _respond(self, query: list[tuple[str, str]], name: str, secret: str) -> None:
            tokens.users.append((name, secret))
            is_known = (name, secret) == (user, password)
            scopes = [scope for key, value in query if key == "scope" for scope in value.split()]
            token = tokens.token(scopes if is_known else [])
            body = json.dumps({"token": token, "access_token": token, "expires_in": 300})
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    roots = directory / "roots.pem"
    roots.write_bytes(tokens.ca.certificate.public_bytes(Encoding.PEM))
    auth = (
        f"auth: {{token: {{realm: 'http://127.0.0.1:{server.server_port}/token', "
        f"service: {_SERVICE}, issuer: {_ISSUER}, rootcertbundle: {roots}}}}}\n"
    )
    try:
        with run_registry(auth) as registry:
            yield registry, tokens
    finally:
        server.shutdown()
        server.server_close()


def _base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()
