"""The list of the manager's features, and their combined environment."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from manager.access import feature as access
from manager.allocator import feature as allocator
from manager.api_port import feature as api_port
from manager.autoscale import feature as autoscale
from manager.ca import feature as ca
from manager.data import feature as data
from manager.diagnostics import feature as diagnostics
from manager.dispatcher import feature as dispatcher
from manager.dispatcher.env import DispatcherEnv
from manager.feature import ManagerFeature
from manager.gateway import feature as gateway
from manager.gateway_logs import feature as gateway_logs
from manager.health import feature as health
from manager.identity import feature as identity
from manager.images import feature as images
from manager.logs import feature as logs
from manager.loops.term import Term
from manager.monitoring import feature as monitoring
from manager.networks import feature as networks
from manager.nodes import feature as nodes
from manager.orchestrator import feature as orchestrator
from manager.overload import feature as overload
from manager.previews import feature as previews
from manager.previews.remover import PreviewsEnv
from manager.promotion import feature as promotion
from manager.rollouts import feature as rollouts
from manager.runs import feature as runs
from manager.scheduler import feature as scheduler
from manager.secrets import feature as secrets
from manager.services import feature as services
from manager.stacks import feature as stacks
from manager.swarm import feature as swarm
from manager.switchovers import feature as switchovers
from manager.tasks import feature as tasks
from manager.trust import feature as trust
from manager.tunnel import feature as tunnel
from manager.upgrades import feature as upgrades
from manager.volumes import feature as volumes
from manager.wireguard import feature as wireguard


@dataclass(frozen=True, kw_only=True)
class AllFeaturesEnv(
    ca.IssuerEnv,
    data.BackupCodecEnv,
    DispatcherEnv,
    gateway.AcmeEnv,
    monitoring.ChecksEnv,
    PreviewsEnv,
    secrets.SecretClientsEnv,
    trust.VerifierEnv,
):
    """The combined environment of all features."""


# A feature can get the components of the features above it. Loops start in this order too.
FEATURES: Final[Sequence[ManagerFeature[AllFeaturesEnv]]] = (
    dispatcher.FEATURE,
    overload.FEATURE,
    nodes.FEATURE,
    ca.FEATURE,
    upgrades.FEATURE,
    volumes.FEATURE,
    identity.FEATURE,
    trust.FEATURE,
    access.FEATURE,
    api_port.FEATURE,
    monitoring.FEATURE,
    tunnel.FEATURE,
    logs.FEATURE,
    wireguard.FEATURE,
    runs.FEATURE,
    gateway.FEATURE,
    images.FEATURE,
    data.FEATURE,
    switchovers.FEATURE,
    secrets.FEATURE,
    health.FEATURE,
    orchestrator.FEATURE,
    allocator.FEATURE,
    scheduler.FEATURE,
    rollouts.FEATURE,
    autoscale.FEATURE,
    stacks.FEATURE,
    promotion.FEATURE,
    previews.FEATURE,
    diagnostics.FEATURE,
    gateway_logs.FEATURE,
    networks.FEATURE,
    services.FEATURE,
    swarm.FEATURE,
    tasks.FEATURE,
)


def start_term(
    env: AllFeaturesEnv, features: Iterable[ManagerFeature[AllFeaturesEnv]] = FEATURES
) -> Term:
    """Create a term with the features' components and loops, and make it current."""
    term = Term(env.store, env.clock)
    for feature in features:
        feature.start_term(term, env)
    return env.current.begin(term)
