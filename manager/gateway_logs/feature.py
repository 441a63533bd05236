"""Register the routes of the gateways' access logs."""

from __future__ import annotations

from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.gateway_logs import routes

FEATURE: Final[ManagerFeature[FeatureEnv]] = ManagerFeature(routers=(routes.router,))
