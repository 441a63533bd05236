"""The OpenID Connect providers through which users and CI jobs log in."""

from __future__ import annotations

from msgspec import Struct, field


class JobRule(Struct, frozen=True, kw_only=True):
    """Logs a CI job in as `PROVIDER:User` if its token has all these claims.

    Claims:  exact values, or prefixes that end with `*`.
    """

    User: str
    Claims: dict[str, str]


class Provider(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An OIDC provider. Its name is the prefix of its users and groups, as in `corp:ops`.

    A provider for people has a `ClientID`. A provider for CI jobs has an `Audience` and `Rules`.

    CA:           the CAs of the provider's certificate, in PEM; if empty, the system's CAs.
    Lifetime:     how long the certificate issued at login is valid, as in `8h`.
    PublicClientSecret:  for providers that give native applications a secret. Anybody can read it.
    Scopes:       requested besides `openid`; `profile` and `email` if empty.
    RedirectURI:  the loopback address that the browser returns to. Without a port, any is used.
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
