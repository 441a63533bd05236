"""Forward certificate signing requests to the leader over gRPC."""

from __future__ import annotations

from collections.abc import Callable

from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse
from skep.pki.channels import Credentials
from skep.pki.manager_channel import PrepareChannels, open_manager_channel, prepare_manager_channels
from skep.transport.channel import Stub

_TIMEOUT_S = 12.0  # shorter than the requesting node's timeout, so that it gets our error


class GrpcLeaderCA:
    """Implements `LeaderCA`. Requests are rare, so each opens its own connection."""

    def __init__(
        self,
        credentials: Callable[[], Credentials],
        prepare_channels: PrepareChannels = prepare_manager_channels,
    ) -> None:
        self._prepare_channels = prepare_channels
        self._credentials = credentials

    async def issue(
        self, address: str, request: IssueNodeCertificateRequest
    ) -> IssueNodeCertificateResponse:
        """Forward the request to the leader at `address`; return its response."""
        async with open_manager_channel(
            address, self._credentials(), self._prepare_channels
        ) as channel:
            response: IssueNodeCertificateResponse = await Stub(
                channel, "skep.v1.CA"
            ).IssueNodeCertificate(request, timeout=_TIMEOUT_S)
        return response
