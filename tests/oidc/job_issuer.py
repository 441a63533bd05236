"""An issuer of CI tokens, with the endpoint that GitHub Actions offers to its jobs.

    python -m tests.oidc.job_issuer DIRECTORY IP PORT

The directory has the TLS certificate, and key.json, which tests may replace.
"""

from __future__ import annotations

import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

from joserfc.jwk import import_key

from tests.fakes.id_tokens import sign_id_token

REQUEST_TOKEN = "runner-secret"


def _serve(directory: Path, ip: str, port: int) -> None:
    issuer = f"https://{ip}:{port}"

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            path, _, query = self.path.partition("?")
            key = import_key(json.loads((directory / "key.json").read_text()))
            if path == "/.well-known/openid-configuration":
                document = {"issuer": issuer, "jwks_uri": f"{issuer}/.well-known/jwks"}
            elif path == "/.well-known/jwks":
                document = {"keys": [key.as_dict(private=False)]}
            elif self.headers["Authorization"] == f"Bearer {REQUEST_TOKEN}":
                parameters = dict(parse_qsl(query))
                claims = json.loads(parameters["job"]) | {"aud": parameters["audience"]}
                document = {"value": sign_id_token(key, {"iss": issuer, **claims})}
            else:
                self.send_error(401)
                return
            self.send_response(200)
            self.send_header("Content-Length", str(len(content := json.dumps(document).encode())))
            self.end_headers()
            self.wfile.write(content)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.pem", directory / "server-key.pem")
    server = ThreadingHTTPServer((ip, port), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    server.serve_forever()


if __name__ == "__main__":
    _serve(Path(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
