"""Register the routes of the swarm."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.swarm import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
