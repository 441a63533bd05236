"""Packages in files and at addresses."""

import hashlib
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from urllib.request import Request

import pytest

from skep.api.errors import InvalidArgument, Unavailable
from skep.client.machines.package_files import _Redirects, download_package, read_package
from tests.fakes.debian_package import pack_package

CONTENT = pack_package()
CHECKSUM = f"#sha256={hashlib.sha256(CONTENT).hexdigest()}"


def read(folder, content, name="x.deb"):
    (folder / name).write_bytes(content)
    return read_package(folder / name, name)


@pytest.fixture
def address(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    folder = tmp_path_factory.mktemp("served")
    (folder / "skep.deb").write_bytes(CONTENT)
    handler = partial(SimpleHTTPRequestHandler, directory=folder)
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_package_is_identified_by_its_fields_and_not_by_its_name(tmp_path):
    package = read(tmp_path, CONTENT, "skep_9.9.9~debian13_arm64.deb")

    assert str(package.info) == "Skep 0.4.0 (bbbbbbb) for debian12 on amd64"


def test_package_whose_fields_cannot_be_unpacked_is_identified_by_its_name(tmp_path):
    package = read(tmp_path, pack_package(control=b"zstd"), "skep_0.3.0~debian13_arm64.deb")

    assert str(package.info) == "Skep 0.3.0 for debian13 on arm64"


def test_every_truncation_is_refused(tmp_path):
    for size in range(0, len(CONTENT), 7):
        with pytest.raises(InvalidArgument, match=r"truncated|no Debian package"):
            read(tmp_path, CONTENT[:size])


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
    with pytest.raises(Unavailable, match=r"download http://\S+/none\.deb: File not found$"):
        download_package(f"{address}/none.deb?token=secret{CHECKSUM}", tmp_path)


def test_https_without_a_checksum_follows_no_redirect_to_http(address):
    with pytest.raises(InvalidArgument, match="without https"):
        _Redirects(("https",), "x").redirect_request(Request(address), None, 302, "", {}, address)
