"""A TLS server with a trusted or a foreign certificate."""

from __future__ import annotations

import ssl
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from manager.api_port.authorities import create_authorities, sign_server_certificate
from skep.api.http.server_tls import LoginTls
from skep.api.types.auth.api_port import CA_PATH
from skep.client.core.endpoint import Endpoint
from skep.pki.keys import key_to_pem, new_key

OURS, OTHER = create_authorities(time.time_ns()), create_authorities(time.time_ns())


@contextmanager
def serve(signer, offered, name="127.0.0.1", verify_mode=ssl.CERT_OPTIONAL):
    """Serve with a certificate of `signer`, and claim to have the CA `offered`."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(404 if self.path == CA_PATH and not offered else 200)
            self.send_header("Content-Length", str(len(offered)))
            self.end_headers()
            self.wfile.write(offered.encode())

    key, tls = new_key(), LoginTls()
    certificate = sign_server_certificate(signer, key.public_key(), "n", [name], time.time_ns())
    tls.set_certificate(certificate.encode(), key_to_pem(key))
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        context = tls.get_context()
        context.verify_mode = verify_mode
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield Endpoint("tcp", "127.0.0.1", server.server_port)
        finally:
            server.shutdown()
