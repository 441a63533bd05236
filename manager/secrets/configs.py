"""Adapt swarm configs to the shared operations in secrets_and_configs.py.

The API returns the data of a config, unlike that of a secret.
"""

from __future__ import annotations

from manager.secrets.core.validate import check_config_spec
from manager.secrets.secrets_and_configs import SecretOrConfigKind
from manager.state.core.tables import CONFIGS
from manager.state.objects.config import Config
from skep.api.types.configs import Config as ApiConfig
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import ObjectVersion
from skep.process.times import to_api_time


def _to_api(config: Config) -> ApiConfig:
    return ApiConfig(
        ID=config.id,
        Version=ObjectVersion(Index=config.meta.version_index),
        CreatedAt=to_api_time(config.meta.created_ns),
        UpdatedAt=to_api_time(config.meta.updated_ns),
        Spec=config.spec,
    )


CONFIG = SecretOrConfigKind(
    table=CONFIGS,
    spec=ConfigSpec,
    factory=lambda object_id, spec: Config(id=object_id, spec=spec),
    check=check_config_spec,
    to_api=_to_api,
    is_hidden=lambda _config: False,
)
