"""Join as a node does: verify the root CA by the token's digest, then request a certificate."""

from __future__ import annotations

import asyncio

from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest
from skep.pki.certificate_files import CertificateFiles
from skep.pki.certificates import new_csr
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.manager_channel import open_manager_channel
from skep.pki.root import open_join_channel
from skep.pki.tokens import parse_join_token
from skep.transport.any_stub import AnyStub
from tests.integration.managers.process import ManagerProcess

_TIMEOUT_S = 15.0


def get_certificate(manager: ManagerProcess, token: str, through: ManagerProcess) -> str:
    """Obtain a node certificate with a manager or worker token; return the node ID."""
    return asyncio.run(fetch_certificate(manager, token, through))


async def fetch_certificate(manager: ManagerProcess, text: str, through: ManagerProcess) -> str:
    """Obtain a node certificate in the running event loop; return the node ID."""
    token = parse_join_token(text)
    key = new_key()
    async with open_join_channel(through.address, token, open_manager_channel) as channel:
        request = IssueNodeCertificateRequest(signing_request=new_csr(key), token=text)
        issued = await AnyStub(channel, "skep.v1.CA").IssueNodeCertificate(
            request, timeout=_TIMEOUT_S
        )
    credentials = Credentials(roots=issued.roots, chain=issued.chain, key=key_to_pem(key))
    CertificateFiles(manager.state).replace(credentials)
    node_id: str = issued.node_id
    return node_id


def join(manager: ManagerProcess, through: ManagerProcess) -> str:
    """Start a manager and join it to another manager's cluster; return its node ID."""
    token = through.get("/swarm")["JoinTokens"]["Manager"]
    node_id = get_certificate(manager, token, through)
    startup = manager.start("--join", through.address)
    assert startup.get("ready"), startup
    return node_id
