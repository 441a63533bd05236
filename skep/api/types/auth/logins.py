"""API types for logins, users and tokens. Times are in seconds since the epoch."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.auth.access import CredentialKind


class CertificateRequest(Struct, frozen=True, kw_only=True):
    """The common fields of the login requests that return a certificate.

    CSR:  a PEM-encoded certificate signing request for a P-256 key.
    TTL:  the certificate's lifetime in seconds; 0 for the default.
    """

    CSR: str
    TTL: int = 0


class TokenLoginRequest(CertificateRequest, frozen=True, kw_only=True):
    """A login with a token or a one-time token."""

    Token: str

    def __repr__(self) -> str:
        return "TokenLoginRequest()"  # omits the token


class IdTokenLoginRequest(CertificateRequest, frozen=True, kw_only=True):
    """A request for a certificate, authenticated by an ID token from an identity provider.

    IDToken:   its nonce, if present, must be the hex-encoded SHA-256 of `CSR`.
    HasNonce:  the flow guarantees a nonce, so a token without one is refused.
    AccessToken:  from the same login; used to fetch the claims that only `/userinfo` returns.
    """

    Provider: str
    IDToken: str
    HasNonce: bool = False
    AccessToken: str = ""

    def __repr__(self) -> str:
        return f"IdTokenLoginRequest(Provider={self.Provider!r})"  # omits the token


class SessionRequest(Struct, frozen=True, kw_only=True):
    """A request for a session, authenticated by a token or a one-time token."""

    Token: str

    def __repr__(self) -> str:
        return "SessionRequest()"  # omits the token


class IdTokenSessionRequest(Struct, frozen=True, kw_only=True):
    """A request for a session, authenticated by a human user's ID token.

    IDToken:  its nonce must be the SHA-256 of `session:` and `Secret`, in hex.
    Secret:   a random string that the client generated for this login.
    AccessToken:  as in `IdTokenLoginRequest`.
    """

    Provider: str
    IDToken: str
    Secret: str
    AccessToken: str = ""

    def __repr__(self) -> str:
        return f"IdTokenSessionRequest(Provider={self.Provider!r})"  # omits the token


class LoginResponse(Struct, frozen=True, kw_only=True):
    """A user's new certificate, in PEM."""

    Certificate: str
    User: str
    Expires: int
    Warnings: list[str] = field(default_factory=list)


class UserSpec(Struct, frozen=True, kw_only=True):
    """A request to create a user."""

    Name: str
    Groups: list[str] = field(default_factory=list)


class GroupChange(Struct, frozen=True, kw_only=True):
    """The groups to add a user to, and to remove the user from."""

    Add: list[str] = field(default_factory=list)
    Remove: list[str] = field(default_factory=list)


class UserStatus(Struct, frozen=True, kw_only=True):
    """A user, with the number of their valid credentials.

    `Issuer` is set if the user comes from an identity provider.
    """

    ID: str
    Name: str
    Groups: list[str]
    Issuer: str
    Created: int
    Credentials: int


class TokenSpec(Struct, frozen=True, kw_only=True):
    """A request to create a token.

    User:  the token's owner; "" for the caller.
    TTL:   the token's lifetime in seconds; 0 for the default.
    """

    User: str = ""
    OneTime: bool = False
    TTL: int = 0
    Description: str = ""


class TokenResponse(Struct, frozen=True, kw_only=True):
    """A new token. The cluster keeps only its digest, `ID`."""

    ID: str
    Token: str
    User: str
    Expires: int
    Warnings: list[str] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"TokenResponse(ID={self.ID!r})"  # omits the token


class CredentialStatus(Struct, frozen=True, kw_only=True):
    """A valid token, certificate or session."""

    ID: str
    Kind: CredentialKind
    User: str
    Created: int
    Expires: int
    Description: str
    ParentID: str


class AccessChangeResponse(Struct, frozen=True, kw_only=True):
    """The result of an access change. Warnings list the nodes that have not yet received it."""

    Warnings: list[str] = field(default_factory=list)
