"""Register the routes of promotions."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.promotion import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
