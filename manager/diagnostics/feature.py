"""Register the routes that collect the nodes' reports."""

from __future__ import annotations

from typing import Final

from manager.diagnostics import routes
from manager.feature import FeatureEnv, ManagerFeature

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
