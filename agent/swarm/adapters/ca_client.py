"""gRPC client of the cluster's CA."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from agent.swarm.ports.certificates import CertificateResponse, SourceAddress
from protos.errors import translate_rpc_errors
from protos.skep.v1.ca_pb2 import GetSourceAddressRequest, IssueNodeCertificateRequest
from skep.api.errors import Unavailable
from skep.pki.channels import Credentials, open_channel
from skep.pki.root import open_join_channel
from skep.pki.tokens import JoinToken, parse_join_token
from skep.process.libraries import import_library
from skep.transport.any_stub import AnyStub

if TYPE_CHECKING:
    import grpc.aio

_TIMEOUT_S = 15.0
_SOURCE_TIMEOUT_S = 5.0


class GrpcCaClient:
    """Implements `CaClient`. Each request opens its own connection."""

    async def issue_with_token(
        self, address: str, token: JoinToken, csr: bytes, availability: str
    ) -> CertificateResponse:
        """Request a joining node's first certificate, authenticating with the join token."""
        message = IssueNodeCertificateRequest(
            signing_request=csr, token=token.text(), availability=availability
        )
        await import_library("grpc.aio")
        async with open_join_channel(address, token, open_channel) as channel:
            return await _issue(channel, message)

    async def renew(
        self, address: str, credentials: Credentials, csr: bytes, token: str = ""
    ) -> CertificateResponse:
        """Request a renewed certificate with the node's credentials, and perhaps a join token."""
        message = IssueNodeCertificateRequest(
            signing_request=csr, token=token, time_ms=time.time_ns() // 1_000_000
        )
        await import_library("grpc.aio")
        async with open_channel(address, credentials) as channel:
            return await _issue(channel, message)


async def ask_source_address(address: str, token: str) -> SourceAddress:
    """Return the address at which a manager sees this machine.

    Errors:  the same as for a join; Unsupported if the manager runs release 0.3.0 or older.
    """
    await import_library("grpc.aio")
    try:
        async with (
            asyncio.timeout(_SOURCE_TIMEOUT_S),
            open_join_channel(address, parse_join_token(token), open_channel) as channel,
        ):
            with translate_rpc_errors():
                stub = AnyStub(channel, "skep.v1.CA")
                response = await stub.GetSourceAddress(GetSourceAddressRequest(token=token))
    except TimeoutError as error:
        raise Unavailable(f"{address} does not answer") from error
    return SourceAddress(response.source, tuple(response.direct_addresses), response.wireguard_port)


async def _issue(
    channel: grpc.aio.Channel, message: IssueNodeCertificateRequest
) -> CertificateResponse:
    stub = AnyStub(channel, "skep.v1.CA")
    with translate_rpc_errors():
        response = await stub.IssueNodeCertificate(message, timeout=_TIMEOUT_S)
    return CertificateResponse(response.chain, response.roots)
