"""A certificate and its key that are synced from one path of a fake Vault."""

from __future__ import annotations

from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from tests.stateful import generated
from tests.stateful.cluster import Cluster
from tests.stateful.specs import content_ids

NAMES = ("cert", "key")
PATH = "secret/data/tls"
INTERVAL_S = 5


def build_spec(name: str, **options: str) -> SecretSpec:
    """Return a synced secret as a stack file gives it; by default the field of its name."""
    defaults = {"path": PATH, "field": name, "interval": f"{INTERVAL_S}s"}
    return SecretSpec(Name=name, Driver=Driver("vault", defaults | options))


def put_pair(cluster: Cluster, number: int) -> None:
    """Store a new certificate and key in Vault."""
    cluster.leader.vault.values[PATH] = dict.fromkeys(NAMES, str(number))


def exists(cluster: Cluster) -> bool:
    """Return whether the pair is being synced."""
    return cluster.view.secrets.find(name=NAMES[0]) is not None


def with_pair(cluster: Cluster, service: ServiceSpec) -> ServiceSpec:
    """Return a spec that uses the current pair, which is created if necessary."""
    for name in NAMES:
        secret = cluster.view.secrets.find(name=name) or generated.deploy(cluster, build_spec(name))
        service = generated.with_secret(service, secret)
    return service


def get_values(cluster: Cluster) -> list[int]:
    """Return the current values of the pair."""
    return [int(cluster.view.secrets.find(name=name).spec.Data) for name in NAMES]


def check_pairs_match(cluster: Cluster) -> None:
    """Check that no task and no rollback gets a certificate with another certificate's key."""
    view = cluster.view
    specs = [spec for s in cluster.services for spec in (s.spec, s.previous_spec) if spec]
    for template in (*(spec.TaskTemplate for spec in specs), *(task.spec for task in view.tasks)):
        ids = content_ids(template)
        pair = filter(None, (view.secrets.get(ids[name]) for name in NAMES if name in ids))
        assert len({secret.spec.Data for secret in pair}) <= 1, "a certificate has the wrong key"


def check_follows_vault(cluster: Cluster) -> None:
    """Check that, at rest, the pair has Vault's values and no problem is left."""
    if exists(cluster):
        assert get_values(cluster) == [*map(int, cluster.leader.vault.values[PATH].values())]
    assert not cluster.view.sync_problems
