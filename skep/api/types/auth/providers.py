"""The OpenID Connect providers through which users and CI jobs log in."""

from __future__ import annotations

from msgspec import Struct, field


class JobRule(Struct, frozen=True, kw_only=True):
    """A rule that authenticates a CI job as `PROVIDER:User` if its token matches all `Claims`.

    Claims:  exact values, or prefixes that end with `*`.
    """

    User: str
    Claims: dict[str, str]


class Provider(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An OIDC provider. Its name is the prefix of its users and groups, as in `corp:ops`.

    A provider for human users has a `ClientID`; a provider for CI jobs has `Audience` and `Rules`.

    CA:           the PEM CA bundle for verifying the provider; if empty, the system's CAs.
    Lifetime:     how long the certificate issued at login is valid, as in `8h`.
    PublicClientSecret:  for providers that issue a secret to native apps. It is not confidential.
    Scopes:       the scopes to request in addition to `openid`; by default `profile` and `email`.
    RedirectURI:  the loopback URL for the browser redirect. If it has no port, a free one is used.
    NameClaim, GroupsClaim:  a claim's name, or a path such as `realm_access.roles`.
    """

    Name: str
    Issuer: str
    CA: str = ""
    Lifetime: str = ""

    ClientID: str = ""
    PublicClientSecret: str = ""
    Scopes: list[str] = field(default_factory=list)
    RedirectURI: str = ""
    NameClaim: str = ""
    GroupsClaim: str = ""

    Audience: str = ""
    Rules: list[JobRule] = field(default_factory=list)


class LoginProvider(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The public settings of a provider, which a client needs to get an ID token.

    Claims:  if the ID token lacks one of these, the login also needs the access token.
    """

    Name: str
    Issuer: str
    CA: str = ""
    ClientID: str = ""
    PublicClientSecret: str = ""
    Scopes: list[str] = field(default_factory=list)
    RedirectURI: str = ""
    Audience: str = ""
    Claims: list[str] = field(default_factory=list)


class ProviderMetadata(Struct, frozen=True, kw_only=True):
    """The fields of a provider's `/.well-known/openid-configuration` that Skep uses."""

    issuer: str
    jwks_uri: str
    authorization_endpoint: str = ""
    device_authorization_endpoint: str = ""
    token_endpoint: str = ""
    userinfo_endpoint: str | None = None
