"""Adapt swarm secrets to the shared operations in secrets_and_configs.py.

The data of a secret is sent only to tasks, never to API clients.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.secrets.core.validate import check_secret_spec
from manager.secrets.secrets_and_configs import SecretOrConfigKind
from manager.state.core.tables import SECRETS
from manager.state.objects.secret import Secret
from skep.api.types.objects import ObjectVersion
from skep.api.types.secrets import Secret as ApiSecret
from skep.api.types.secrets import SecretSpec
from skep.process.times import to_api_time


def _to_api(secret: Secret) -> ApiSecret:
    return ApiSecret(
        ID=secret.id,
        Version=ObjectVersion(Index=secret.meta.version_index),
        CreatedAt=to_api_time(secret.meta.created_ns),
        UpdatedAt=to_api_time(secret.meta.updated_ns),
        Spec=replace(secret.spec, Data=b""),
    )


SECRET = SecretOrConfigKind(
    table=SECRETS,
    spec=SecretSpec,
    factory=lambda object_id, spec: Secret(id=object_id, spec=spec),
    check=check_secret_spec,
    to_api=_to_api,
    is_hidden=lambda secret: secret.is_internal,
)
