"""Rotate the secret of a gateway's certificate."""

from __future__ import annotations

from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM


async def rotate(cluster, name, data):
    return await rotate_secret_or_config(cluster.env, SECRET, name, data, SYSTEM)
