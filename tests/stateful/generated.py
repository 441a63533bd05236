"""Generated secrets on the simulated cluster."""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise

from manager.secrets.generate.core.renewals import compute_renewal_ns, describe_renewal_blocker
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, update_secret_or_config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import list_versions
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import StaleVersion
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from tests.stateful.cluster import Cluster
from tests.stateful.specs import with_container

NAME = "session"
INTERVAL_S = 12
_RETRY_S = 6


def build_spec(name: str, **options: str) -> SecretSpec:
    """Return a generated secret as a stack file gives it."""
    return SecretSpec(Name=name, Driver=Driver("generate", options))


def deploy(cluster: Cluster, spec: SecretSpec) -> Secret:
    """Create or update a secret as `docker stack deploy` does; return its current version."""
    stored = cluster.view.secrets.find(name=spec.Name)
    if stored is None:
        cluster.call(create_object(cluster.env, SECRET, spec))
    else:
        version = stored.meta.version_index
        cluster.call(update_secret_or_config(cluster.env, SECRET, stored.id, version, spec, SYSTEM))
    return cluster.view.secrets.find(name=spec.Name)


def with_secret(service: ServiceSpec, secret: Secret) -> ServiceSpec:
    """Return a spec that uses this version of a secret, and no other."""
    name = secret.spec.Name
    others = [old for old in service.TaskTemplate.ContainerSpec.Secrets if old.SecretName != name]
    reference = SecretReference(SecretID=secret.id, SecretName=name, File=FileTarget(Name=name))
    return with_container(service, Secrets=[*others, reference])


def is_scheduled(cluster: Cluster) -> bool:
    """Return whether the machine's secret is being renewed."""
    return any(map(compute_renewal_ns, cluster.view.secrets.by(name=NAME)))


def check_no_early_renewal(cluster: Cluster) -> None:
    """Check that no leader has renewed the secret early, or twice for the same due time."""
    records = [version.records[-1] for version in list_versions(cluster.view.secrets, NAME)]
    for earlier, later in pairwise(records):
        assert later.created_ns - earlier.created_ns >= INTERVAL_S * 10**9, "renewed early"


def end_schedule(cluster: Cluster) -> None:
    """Check that a due renewal happens, unless a service delays it; then remove the schedule."""
    secret = cluster.view.secrets.find(name=NAME)
    if secret is None:
        return
    if 0 < compute_renewal_ns(secret) <= cluster.clock.now_ns():
        waited = describe_renewal_blocker(cluster.view, secret)
        cluster.wait(_RETRY_S)
        is_renewed = cluster.view.secrets.find(name=NAME).id != secret.id
        assert is_renewed or waited or describe_renewal_blocker(cluster.view, secret), (
            "a renewal was lost"
        )
    while is_scheduled(cluster):
        with suppress(StaleVersion):  # a renewal was committed just before
            deploy(cluster, build_spec(NAME))
