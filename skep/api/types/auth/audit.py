"""The records of the audit log. Each line of its files is one `AuditRecord`."""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct, field

FORMAT_VERSION: Final = 1
MAX_RECORDS: Final = 1000
"""The maximum number of records in one response."""

RESULTS: Final = ("succeeded", "started", "refused", "revoked", "failed", "cancelled", "unknown")


class AuditRecord(Struct, frozen=True, kw_only=True):
    """A request, with its sender and its result.

    ID:            identifies the request; the start and the end of an exec share it.
    Time:          in UTC with nine decimals, so that times sort as text.
    Credential:    how the user authenticated, such as `login`, `token` or `unix-user`.
    CredentialID:  the first 12 digits of a login's or token's id.
    From:          the client's IP address, or the host whose socket it used.
    Node:          the node that served the request.
    ScopeID:       the identity of the scope that the stack was in.
    Status:        the response's HTTP status; 0 if there was none.
    """

    Version: int = FORMAT_VERSION
    ID: str
    Time: str
    User: str = ""
    Credential: str = ""
    CredentialID: str = ""
    From: str = ""
    Node: str = ""
    Operation: str
    Verb: str = ""
    Kind: str = ""
    Object: str = ""
    ObjectID: str = ""
    Stack: str = ""
    ScopeID: str = ""
    Details: dict[str, Any] = field(default_factory=dict)
    Result: str
    Status: int = 0
    Error: str = ""


class AuditPage(Struct, frozen=True, kw_only=True):
    """The newest records that match a search, newest first.

    HasMore:   older records match too; repeat the search with `until` set to the last Time.
    Warnings:  the reasons why records may be missing, such as a node that did not respond.
    """

    Records: list[AuditRecord] = field(default_factory=list)
    HasMore: bool = False
    Warnings: list[str] = field(default_factory=list)
