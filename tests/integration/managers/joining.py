"""Joining as a node does it: the root by the token's digest, a certificate by its secret."""

from __future__ import annotations

import asyncio

from pki.certificate_files import CertificateFiles
from pki.certificates import new_csr
from pki.channels import Credentials
from pki.join_channel import open_join_channel
from pki.keys import key_to_pem, new_key
from pki.tokens import parse_join_token
from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest
from protos.skep.v1.ca_pb2_grpc import CAStub
from tests.integration.managers.process import ManagerProcess

_LIMIT_S = 15.0


def get_certificate(manager: ManagerProcess, token: str, through: ManagerProcess) -> str:
    """Have a node admitted by a manager's token or a worker's; return its id."""
    return asyncio.run(_get_certificate(manager, token, through))


async def _get_certificate(manager: ManagerProcess, text: str, through: ManagerProcess) -> str:
    token = parse_join_token(text)
    key = new_key()
    async with open_join_channel(through.address, token) as channel:
        request = IssueNodeCertificateRequest(signing_request=new_csr(key), token=text)
        issued = await CAStub(channel).IssueNodeCertificate(request, timeout=_LIMIT_S)
    credentials = Credentials(roots=issued.roots, chain=issued.chain, key=key_to_pem(key))
    CertificateFiles(manager.state).replace(credentials)
    node_id: str = issued.node_id
    return node_id


def join(manager: ManagerProcess, through: ManagerProcess) -> str:
    """Start a manager as a member of another one's cluster; return its node's id."""
    token = through.get("/swarm")["JoinTokens"]["Manager"]
    node_id = get_certificate(manager, token, through)
    said = manager.start("--join", through.address)
    assert said.get("ready"), said
    return node_id
