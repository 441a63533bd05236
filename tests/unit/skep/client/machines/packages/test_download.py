"""Packages at addresses."""

import hashlib
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from skep.api.errors import InvalidArgument, Unavailable
from skep.client.machines.packages import download
from skep.client.machines.packages.download import download_package
from tests.fakes.debian_package import pack_package
from tests.support.certificates import make_certificates

CONTENT = pack_package()
CHECKSUM = f"#sha256={hashlib.sha256(CONTENT).hexdigest()}"


class Handler(BaseHTTPRequestHandler):
    """Serves /skep.deb and half of it as /cut; /to?URL redirects, and /loop does so for ever."""

    def do_GET(self):
        path, _, query = self.path.partition("?")
        if path in ("/to", "/loop"):
            self.send_response(302)
            self.send_header("Location", query or path)
            self.end_headers()
        elif path in ("/skep.deb", "/cut"):
            self.send_response(200)
            self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()
            self.wfile.write(CONTENT[: len(CONTENT) // 2] if path == "/cut" else CONTENT)
        else:
            self.send_error(404)


@contextmanager
def serve(tls=None):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def address():
    with serve() as address:
        yield address


@pytest.fixture
def secure_address(tmp_path_factory, monkeypatch):
    folder = make_certificates(tmp_path_factory.mktemp("certificates"))
    monkeypatch.setenv("SSL_CERT_FILE", str(folder / "ca.pem"))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "server.pem", folder / "server-key.pem")
    with serve(tls) as address:
        yield address


def test_download_with_the_right_checksum_is_accepted(address, tmp_path):
    package = download_package(f"{address}/skep.deb?token=secret{CHECKSUM}", tmp_path)

    assert (package.path.read_bytes(), package.origin) == (CONTENT, f"{address}/skep.deb")


@pytest.mark.parametrize(
    ("suffix", "reason"),
    [("", "plain http"), ("#sha256=12", "64 hex digits"), (f"#sha256={'0' * 64}", "checksum")],
)
def test_plain_http_needs_the_right_checksum(address, tmp_path, suffix, reason):
    with pytest.raises(InvalidArgument, match=reason):
        download_package(f"{address}/skep.deb{suffix}", tmp_path)


def test_failed_download_names_its_address_without_the_query(address, tmp_path):
    with pytest.raises(Unavailable, match=r"download http://\S+/none\.deb: .* status 404$"):
        download_package(f"{address}/none.deb?token=secret{CHECKSUM}", tmp_path)


def test_https_follows_a_redirect_to_https(secure_address, tmp_path):
    package = download_package(f"{secure_address}/to?/skep.deb", tmp_path)

    assert package.path.read_bytes() == CONTENT


def test_https_follows_a_redirect_to_http_only_with_a_checksum(secure_address, address, tmp_path):
    url = f"{secure_address}/to?{address}/skep.deb"

    with pytest.raises(InvalidArgument, match="without https"):
        download_package(url, tmp_path)
    assert download_package(url + CHECKSUM, tmp_path).path.read_bytes() == CONTENT


def test_server_with_an_untrusted_certificate_is_refused(secure_address, tmp_path, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")

    with pytest.raises(Unavailable, match="certificate verify failed"):
        download_package(f"{secure_address}/skep.deb", tmp_path)


def test_endless_redirects_are_given_up(address, tmp_path):
    with pytest.raises(Unavailable, match="redirects more than 10 times"):
        download_package(f"{address}/loop{CHECKSUM}", tmp_path)


def test_interrupted_download_without_a_checksum_is_refused(secure_address, tmp_path):
    with pytest.raises(InvalidArgument, match="truncated"):
        download_package(f"{secure_address}/cut", tmp_path)


def test_download_past_the_limit_is_refused(address, tmp_path, monkeypatch):
    monkeypatch.setattr(download, "MAX_PACKAGE_BYTES", len(CONTENT) - 1)

    with pytest.raises(InvalidArgument, match="too large"):
        download_package(f"{address}/skep.deb{CHECKSUM}", tmp_path)
