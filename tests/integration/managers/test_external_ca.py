"""A cluster whose certificates are signed by an external CA that speaks the CFSSL protocol."""

from __future__ import annotations

import http.server
import json
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from manager.ca.core.signer import SigningCa
from manager.ca.local_issuer import LocalIssuer
from skep.pki.certificate_files import CertificateFiles
from skep.pki.certificates import CertificateRole, Identity, is_issued_by, load_certificate
from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.joining import get_certificate
from tests.integration.managers.process import ManagerProcess

VALIDITY_NS = 24 * 3600 * 10**9


class FakeExternalCa:
    """A CFSSL server on loopback. Set `is_refusing` to fail all requests."""

    def __init__(self) -> None:
        self.issuer = LocalIssuer()
        self.root = self.issuer.new_root()
        self.is_refusing = False
        self.url = ""

    def sign(self, sign_request: dict[str, Any]) -> dict[str, Any]:
        """Return CFSSL's response to a signing request."""
        if self.is_refusing:
            return {"success": False, "errors": [{"code": 1, "message": "closed today"}]}
        names = sign_request["subject"]["names"][0]
        identity = Identity(sign_request["subject"]["CN"], CertificateRole(names["OU"]), names["O"])
        signer = SigningCa(self.root.certificate, self.root.key)
        request = sign_request["certificate_request"].encode()
        chain = self.issuer.issue(signer, request, identity, VALIDITY_NS)
        return {"success": True, "result": {"certificate": chain.decode()}, "errors": []}

    def config(self) -> dict[str, Any]:
        """Return the part of a swarm spec that configures this CA."""
        external = {"Protocol": "cfssl", "URL": self.url, "CACert": self.root.certificate}
        return {"CAConfig": {"ExternalCAs": [external]}}


@pytest.fixture
def external_ca() -> Iterator[FakeExternalCa]:
    """Provide a running external CA."""
    ca = FakeExternalCa()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            sign_request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            body = json.dumps(ca.sign(sign_request)).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Suppress the access log."""

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    ca.url = f"http://127.0.0.1:{server.server_port}/api/v1/cfssl/sign"
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    yield ca
    server.shutdown()
    thread.join()
    server.server_close()


def test_external_ca_signs_manager_and_worker_certificates(
    manager: ManagerProcess, make_manager: MakeManager, external_ca: FakeExternalCa
) -> None:
    manager.init(Spec=external_ca.config())
    node = make_manager()

    get_certificate(node, manager.get("/swarm")["JoinTokens"]["Worker"], manager)

    root = load_certificate(external_ca.root.certificate.encode())
    assert external_ca.root.certificate == manager.get("/swarm")["TLSInfo"]["TrustRoot"]
    for member in (manager, node):
        _, chain = CertificateFiles(member.state).read_certificates()
        assert is_issued_by(load_certificate(chain), root)
    assert {node["Spec"]["Role"] for node in manager.get("/nodes")} == {"manager", "worker"}


def test_init_reports_the_external_cas_error_and_leaves_no_state(
    manager: ManagerProcess, external_ca: FakeExternalCa
) -> None:
    external_ca.is_refusing = True

    startup = manager.start("--init", orders={"Request": {"Spec": external_ca.config()}})

    assert "closed today" in startup["error"]
    assert not manager.state.exists() or list(manager.state.iterdir()) == []


def test_rotation_to_a_root_without_its_key_requires_an_external_ca(
    manager: ManagerProcess, external_ca: FakeExternalCa
) -> None:
    manager.init()
    swarm = manager.get("/swarm")
    target = f"/swarm/update?version={swarm['Version']['Index']}"
    spec = {**swarm["Spec"], "CAConfig": {"SigningCACert": external_ca.root.certificate}}

    refused = manager.request("POST", target, spec)
    assert "at least one valid, reachable external CA" in refused.message
    assert not manager.get("/swarm").get("RootRotationInProgress")

    external = external_ca.config()["CAConfig"]["ExternalCAs"]
    spec["CAConfig"] = {**spec["CAConfig"], "ExternalCAs": external}
    assert manager.request("POST", target, spec).status == 200
    assert manager.get("/swarm")["RootRotationInProgress"]
