"""Register the routes of promotions."""

from __future__ import annotations

from typing import Final

from manager.feature import ManagerFeature
from manager.promotion import routes

FEATURE: Final = ManagerFeature(routers=(routes.router,))
