"""Credentials for the tests of the API's TLS port."""

from __future__ import annotations

import time
from dataclasses import dataclass, field

from manager.access.logins.certificates import create_authority
from skep.api.access.credentials import compute_credential_id
from skep.api.types.auth.access import AccessPolicy, Credential, CredentialKind, User

AUTHORITY, AUTHORITY_KEY = create_authority(int(time.time()))
TOKEN = "skep_" + "1" * 64


@dataclass
class Source:
    """An `AccessSource` in which all credentials belong to alice."""

    policy: AccessPolicy | None = field(default_factory=AccessPolicy)
    credentials: dict[str, Credential] = field(default_factory=dict)

    def get_policy(self) -> AccessPolicy | None:
        return self.policy

    def get_authority(self) -> str | None:
        return None if self.policy is None else AUTHORITY

    def find_credential(self, credential_id: str) -> tuple[Credential, User] | None:
        credential = self.credentials.get(credential_id)
        return None if credential is None else (credential, User(ID="u1", Name="alice"))

    def add(self, content: bytes, kind: CredentialKind) -> None:
        digest = compute_credential_id(content)
        self.credentials[digest] = Credential(
            ID=digest, Kind=kind, UserID="u1", Created=0, Expires=2**40
        )
