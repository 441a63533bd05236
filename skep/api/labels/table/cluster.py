"""Swarm labels for certificates, keys and tokens, and node labels."""

from __future__ import annotations

from typing import Final

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.table.privileges import IDENTITY
from skep.api.labels.value_types import SECRET_NAME, SECRET_OR_CONFIG, duration, or_off, text

ACME_SETTINGS: Final = Topic("ACME settings", "reference/gateway.md#https", "skep.acme.")
WILDCARDS: Final = Topic("wildcard certificates", "reference/wildcard-certificates.md")
JOIN_TOKENS: Final = Topic("join tokens that expire", "reference/swarm.md#join-tokens-that-expire")
MACHINES: Final = Topic("machines", "reference/machines.md")
STANDALONE_MANAGERS: Final = Topic("standalone managers", "reference/swarm.md")

# An empty value counts as no label, because `skep cluster label` cannot remove labels.
ACME_DIRECTORY: Final = Label(
    name="skep.acme.directory",
    type=text(
        "the directory's address as https://HOST/PATH, without a user or password",
        r"https://[A-Za-z0-9._:\[\]-]{1,260}(?:/[!-~]{0,500})?",
        "URL",
    ),
    topic=ACME_SETTINGS,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default="https://acme-v02.api.letsencrypt.org/directory",
    may_be_empty=True,
    help="The directory URL of the ACME CA. Changing it reissues all certificates.",
)
ACME_EMAIL: Final = Label(
    name="skep.acme.email",
    type=text(
        "one address, such as admin@example.com", "[A-Za-z0-9._+'=-]{1,64}@[A-Za-z0-9.-]{1,253}"
    ),
    topic=ACME_SETTINGS,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    may_be_empty=True,
    help="The contact address for the ACME account.",
)
ACME_CA: Final = Label(
    name="skep.acme.ca",
    type=SECRET_OR_CONFIG,
    topic=ACME_SETTINGS,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    may_be_empty=True,
    help="A secret or config with additional root certificates in PEM, for a private ACME CA.",
)
ACME_DNS: Final = Label(
    name="skep.acme.dns",
    type=SECRET_NAME,
    topic=WILDCARDS,
    since="0.5.0",
    scopes=(LabelScope.SWARM,),
    may_be_empty=True,
    help="The secret with the DNS zones, their credentials, and the wildcards to order.",
)
IDENTITY_ISSUER: Final = Label(
    name="skep.identity.issuer",
    type=text(
        "the URL under which the keys are published, as https://HOST/PATH",
        r"https?://[A-Za-z0-9._:\[\]-]{1,260}(?:/[A-Za-z0-9._~/-]{0,200})?",
        "URL",
    ),
    topic=IDENTITY,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default_note="`urn:skep:` and the cluster's id",
    may_be_empty=True,
    help="The `iss` claim of the cluster's identity tokens.",
)
IDENTITY_KEY_ROTATION: Final = Label(
    name="skep.identity.key-rotation",
    type=or_off(duration("1d", example="90d"), None, "off never"),
    topic=IDENTITY,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default="30d",
    may_be_empty=True,
    help="How long a key signs tokens before the next key takes over.",
)
JOIN_TOKEN_TTL: Final = Label(
    name="skep.join-token.ttl",
    type=or_off(duration("1m", "3650d", "24h"), None, "off never"),
    topic=JOIN_TOKENS,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default="off",
    may_be_empty=True,
    help="How long a join token is valid. It is replaced halfway through this time.",
)
SSH_DESTINATION: Final = Label(
    name="skep.ssh",
    type=text(
        "an ssh destination, as [USER@]HOST[:PORT]",
        r"(?a)(?:ssh://)?(?:\w[\w.@-]*@)?[\w\[][\w.:%\[\]-]*",
        "destination",
    ),
    topic=MACHINES,
    since="0.4.0",
    scopes=(LabelScope.NODE,),
    max_length=400,
    may_be_empty=True,
    help="Where `skep node add`, `skep node rm` and `skep cluster upgrade` reach the node's "
    "machine over ssh.",
)
REPLACED_AT: Final = Label(
    name="skep.replaced-at",
    type=text("an address"),
    topic=STANDALONE_MANAGERS,
    since="0.2.0",
    scopes=(LabelScope.NODE,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="The former address of a standalone manager that has been replaced.",
)
