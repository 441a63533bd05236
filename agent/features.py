"""The list of a swarm node's features."""

from __future__ import annotations

from typing import Final

from agent.access import feature as access
from agent.api_port import feature as api_port
from agent.cluster_settings import feature as cluster_settings
from agent.data import feature as data
from agent.health import feature as health
from agent.images import feature as images
from agent.inventory import feature as inventory
from agent.kept_logs import feature as kept_logs
from agent.overlay import feature as overlay
from agent.previews import feature as previews
from agent.secrets import feature as secrets
from agent.stats import feature as stats
from agent.tasks import feature as tasks
from agent.tunnel import feature as tunnel
from agent.volumes import feature as volumes
from agent.wireguard import feature as wireguard

# A feature can get the components of those above it, and leaves the swarm before them.
FEATURES: Final = (
    access.FEATURE,
    health.FEATURE,
    api_port.FEATURE,
    kept_logs.FEATURE,
    secrets.FEATURE,
    cluster_settings.FEATURE,
    wireguard.FEATURE,
    overlay.FEATURE,
    images.FEATURE,
    volumes.FEATURE,
    data.FEATURE,
    inventory.FEATURE,
    tasks.FEATURE,
    tunnel.FEATURE,
    previews.FEATURE,
    stats.FEATURE,
)

# A machine that is refused as a clone leaves only these, in this order.
SERVING_FEATURES: Final = (tasks.FEATURE, overlay.FEATURE, wireguard.FEATURE)
