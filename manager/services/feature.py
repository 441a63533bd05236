"""Register the routes of services."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.services import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(
    routers=(routes.direct_router, routes.router)
)
