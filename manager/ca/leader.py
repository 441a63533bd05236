"""The interface for forwarding certificate signing requests to the leader."""

from __future__ import annotations

from typing import Protocol

from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse


class LeaderCA(Protocol):
    """Forwards requests to the leader's CA."""

    async def issue(
        self, address: str, request: IssueNodeCertificateRequest
    ) -> IssueNodeCertificateResponse:
        """Return the leader's response. `request.on_behalf_of` identifies the requesting node.

        Errors:  any error that the leader returns; Unavailable if it cannot be reached.
        """
        ...
