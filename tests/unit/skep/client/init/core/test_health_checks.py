"""The proposed checks of web servers, run by the real programs."""

import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from skep.client.init.core.health_checks import BaseImage, choose_http_test

PROGRAMS = {"python:3": "python3", "node:22": "node", "nginx": "curl", "ruby:3-alpine": "busybox"}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(self.server.status)
        self.send_header("Location", "/login")
        self.end_headers()

    def do_HEAD(self):
        self.do_GET()


@pytest.mark.slow_cases
@pytest.mark.parametrize("image", PROGRAMS)
def test_check_passes_below_500_and_fails_without_a_server(image):
    if not shutil.which(PROGRAMS[image]):
        pytest.skip(f"needs {PROGRAMS[image]}")

    def passes(status):
        server.status = status
        test = choose_http_test(BaseImage(image), server.server_port)
        command = ["sh", "-c", "unset http_proxy; " + test.replace("wget", "busybox wget")]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    with HTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        passed = [*filter(passes, (200, 302, 404, 500))]
        server.shutdown()

    assert passed == [200, 302, 404]
    assert not passes(200)
