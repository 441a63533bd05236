"""Vault labels: swarm labels configure the server, and secret labels locate a value in it."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import SECRET_OR_CONFIG, choice, duration, text

VAULT: Final = Topic("secrets from Vault", "reference/vault.md", "skep.vault.")

_NAME: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_PATH: Final = rf"/?{_NAME}(?:/{_NAME}){{0,15}}/?"
_SEGMENT: Final = r"(?!\.\.?(?:/|$))[^/?#%\\\x00-\x1f\x7f-\x9f]{1,255}"
_ROLE: Final = text("the name of a role of the JWT method", _NAME)
_MAX_VALUE_LENGTH: Final = 16_384
_SECRET_PATH: Final = text(
    "a path of Vault's API without /v1, such as secret/data/shop/db",
    rf"(?=.{{1,1024}}$)(?!/?v1/)/?{_SEGMENT}(?:/{_SEGMENT})+(?:\?version=[1-9][0-9]{{0,8}})?",
)


def _parse_secret_path(value: str) -> str:
    if "?" in value and not re.search(r"\?version=[1-9][0-9]{0,8}$", value):
        raise ValueError("the only query is ?version=NUMBER, which pins a version of KV")
    if value.endswith("/"):
        raise ValueError("a path that ends with / is a folder: name one of its values")
    return _SECRET_PATH.parse(value).removeprefix("/")


VAULT_ADDRESS: Final = Label(
    name="skep.vault.address",
    type=text(
        "Vault's address as https://HOST:PORT, without a user, a password or /v1",
        r"https?://(?:[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{1,5})?"
        rf"(?:/(?!v1/?$){_NAME}){{0,8}}/?",
        "URL",
    ),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    may_be_empty=True,
    help="Vault's URL. With `http://`, secrets are sent unencrypted.",
)
_NEEDS_ADDRESS: Final = requires_opt_in(VAULT_ADDRESS, is_required=False)
VAULT_CA: Final = Label(
    name="skep.vault.ca",
    type=SECRET_OR_CONFIG,
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default_note="the system's CAs",
    needs=(_NEEDS_ADDRESS,),
    may_be_empty=True,
    help="A config or secret with the CA certificates that verify Vault, in PEM.",
)
VAULT_NAMESPACE: Final = Label(
    name="skep.vault.namespace",
    type=text("a namespace, such as admin/shop", _PATH),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    needs=(_NEEDS_ADDRESS,),
    may_be_empty=True,
    help="A namespace of Vault Enterprise or OpenBao.",
)
VAULT_AUTH_PATH: Final = Label(
    name="skep.vault.auth-path",
    type=text("the path of the JWT method, such as jwt", _PATH),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default="jwt",
    needs=(_NEEDS_ADDRESS,),
    may_be_empty=True,
    help="The mount path of Vault's JWT auth method.",
)
VAULT_SYNC_ROLE: Final = Label(
    name="skep.vault.sync-role",
    type=_ROLE,
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SWARM,),
    default="skep-sync",
    needs=(_NEEDS_ADDRESS,),
    may_be_empty=True,
    help="The Vault role that the leader logs in with to read synced secrets.",
)
_NEEDS_DRIVER: Final = Prerequisite("--driver vault")
VAULT_ROLE: Final = Label(
    name="skep.vault.role",
    type=_ROLE,
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET, LabelScope.SWARM),
    access=Access.USER,
    default_note="on the swarm `skep-task`; on a secret, the swarm's",
    needs=(Prerequisite("--driver vault, if it is on a secret"),),
    may_be_empty=True,
    help="On the swarm, the Vault role that tasks log in with for leased secrets. On a secret, the "
    "role for that secret.",
)
VAULT_PATH: Final = Label(
    name="skep.vault.path",
    type=replace(_SECRET_PATH, parse=_parse_secret_path),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    needs=(_NEEDS_DRIVER,),
    may_be_empty=True,
    help="The value's path in Vault's API. The suffix `?version=3` pins a KV version.",
)
VAULT_MODE: Final = Label(
    name="skep.vault.mode",
    type=choice(("synced", "leased")),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="synced",
    needs=(_NEEDS_DRIVER,),
    may_be_empty=True,
    help="The leader copies a synced secret; a node fetches a leased secret for each task.",
)
VAULT_FIELD: Final = Label(
    name="skep.vault.field",
    type=text("the name of one field, such as password", r"[^\x00-\x1f\x7f-\x9f]{1,255}"),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default_note="all fields, as JSON",
    needs=(_NEEDS_DRIVER,),
    may_be_empty=True,
    help="The field whose value is the secret's content.",
)
VAULT_TEMPLATE: Final = Label(
    name="skep.vault.template",
    type=text("a template"),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    needs=(_NEEDS_DRIVER,),
    max_length=_MAX_VALUE_LENGTH,
    may_be_empty=True,
    is_raw=True,
    help="A template that renders the secret's content from Vault's response, instead of a field.",
)
VAULT_INTERVAL: Final = Label(
    name="skep.vault.interval",
    type=duration("1s", "30d"),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="1m",
    default_note="none for a leased secret",
    needs=(_NEEDS_DRIVER,),
    may_be_empty=True,
    help="The maximum interval between two reads of the value.",
)
_NEEDS_LEASE: Final = Prerequisite(f"{VAULT_MODE}=leased")
VAULT_GRACE: Final = Label(
    name="skep.vault.grace",
    type=duration("0s", "30d"),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="30s",
    needs=(_NEEDS_DRIVER, _NEEDS_LEASE),
    may_be_empty=True,
    help="How long the old lease of a leased secret stays valid after its replacement.",
)
VAULT_PARAM: Final = Label(
    name="skep.vault.param.NAME",
    type=text("the value of a field"),
    topic=VAULT,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    needs=(_NEEDS_DRIVER, _NEEDS_LEASE),
    max_length=_MAX_VALUE_LENGTH,
    is_raw=True,
    help="A request parameter for a leased secret. With parameters, the request is a write.",
)
