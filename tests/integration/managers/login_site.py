"""Managers with a policy and an identity provider, for the tests of logins."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from tests.fakes.web_certificates import make_certificate
from tests.integration.managers.process import ManagerProcess
from tests.support.ports import free_port

POLICY = {"Grants": [{"User": "alice", "Role": "viewer", "Scope": "*"}]}


@dataclass
class Site:
    """A manager with a TLS port, and the files of that port."""

    manager: ManagerProcess
    directory: Path
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def login(self) -> tuple[str, ...]:
        """The arguments of a first login."""
        return "login", self.address, "--context=prod", f"--tlscacert={self.directory}/ca.pem"

    @property
    def flags(self) -> tuple[str, ...]:
        file = self.directory / "server.pem"
        return "--host", f"tcp://{self.address}", f"--tlscert={file}", f"--tlskey={file}"

    def create_token(self, **spec: object) -> str:
        response = self.manager.request("POST", "/cluster/access/tokens", {"User": "alice", **spec})
        return str(response.json()["Token"])


def create_site(directory: Path) -> Site:
    site, server = (
        Site(ManagerProcess(directory / "m1"), directory, free_port()),
        make_certificate("127.0.0.1", "skep.localhost"),
    )
    (directory / "server.pem").write_bytes(server.pem)
    (directory / "ca.pem").write_bytes(server.chain)
    return site
