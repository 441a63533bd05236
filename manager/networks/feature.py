"""Register the routes of networks."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.networks import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
