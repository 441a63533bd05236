"""Forward signing requests to the leader."""

from __future__ import annotations

from typing import Protocol

from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse


class LeaderCA(Protocol):
    """Forwards requests to the leader's CA."""

    async def issue(
        self, address: str, request: IssueNodeCertificateRequest
    ) -> IssueNodeCertificateResponse:
        """Return the leader's response; the request names the node that it is for.

        Errors:  the leader's; Unavailable if it cannot be reached.
        """
        ...
