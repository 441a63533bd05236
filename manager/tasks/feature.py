"""Register the routes of tasks."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.tasks import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
