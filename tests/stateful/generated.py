"""Generated secrets on the simulated cluster."""

from __future__ import annotations

from api.access.principal import SYSTEM
from api.types.objects import Driver
from api.types.secrets import FileTarget, SecretReference, SecretSpec
from api.types.services import ServiceSpec
from manager.cluster.secrets import SECRET
from manager.cluster.secrets_and_configs import create_object
from manager.core.objects.secret import Secret
from manager.secrets.update import update_secret_or_config
from tests.stateful.cluster import Cluster
from tests.stateful.specs import with_container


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
