"""Add secrets to a store."""

from __future__ import annotations

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from skep.api.types.secrets import SecretSpec
from tests.fakes.small_cluster import SmallCluster


async def add_secret(cluster: SmallCluster, name: str, data: bytes) -> None:
    await create_object(cluster.env, SECRET, SecretSpec(Name=name, Data=data))
