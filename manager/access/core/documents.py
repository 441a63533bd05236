"""Encode the access control state as the documents that are distributed to nodes."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.objects.access import AccessSettings, StoredCredential, StoredUser
from manager.state.objects.node import Node
from skep.api.access.documents import AUTHORITY_KEY, CREDENTIAL_PREFIX, POLICY_KEY, USER_PREFIX
from skep.api.types.access import AccessPolicy

AccessObject = AccessSettings | StoredUser | StoredCredential


def encode_all(view: View) -> dict[str, bytes]:
    """Return the documents that all nodes share."""
    objects: Iterable[AccessObject] = (
        *view.access_settings.scan(),
        *view.users.scan(),
        *view.credentials.scan(),
    )
    return {key: document for item in objects for key, document in encode_object(item).items()}


def encode_object(item: AccessObject) -> dict[str, bytes]:
    """Return an object's documents. A removed policy has none; the session reports its removal."""
    match item:
        case StoredUser():
            return {USER_PREFIX + item.id: msgspec.json.encode(item.user)}
        case StoredCredential():
            return {CREDENTIAL_PREFIX + item.id: msgspec.json.encode(item.credential)}
        case AccessSettings(policy=AccessPolicy() as policy):
            return {
                POLICY_KEY: msgspec.json.encode(replace(policy, Providers=[])),
                AUTHORITY_KEY: item.authority_certificate.encode(),
            }
    return {}


def encode_excluded_scopes(policy: AccessPolicy, node: Node) -> bytes:
    """Return a document that lists the scopes excluded from a node."""
    return msgspec.json.encode([s.Name for s in policy.Scopes if not may_run_on(s, node)])
