"""Complete the spec of a secret that has no data, because its value comes from a source.

A client sends such a spec again with every deploy. The stored value is kept unless the spec
requests a different value.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.routing.env import ClusterEnv
from manager.secrets.sources import find_source
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from skep.api.access.ownership import choose_owner
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec


async def complete_spec(env: ClusterEnv, spec: SecretSpec, current: Secret | None) -> SecretSpec:
    """Convert a spec's driver options to labels, and fetch its value from the source if needed.

    Errors:  InvalidSpec, and any error that the source raises.
    """
    source = find_source(spec)
    if source is None or spec.Driver is None:
        return spec
    if spec.Data:
        raise InvalidSpec("a secret with a driver takes no data: remove the data or the driver")
    spec = move_options_to_labels(spec)
    if current is not None and keeps_value(current, spec):
        return spec
    secret = Secret(id="", spec=spec, owner=_predict_owner(env, spec, current))
    return spec if source.fetch is None else replace(spec, Data=await source.fetch(env, secret))


def move_options_to_labels(spec: SecretSpec) -> SecretSpec:
    """Move a built-in driver's options into labels, for storage. Errors: InvalidSpec."""
    source = find_source(spec)
    if source is None or source.collect_labels is None or spec.Driver is None:
        return spec
    labels = {**spec.Labels, **source.collect_labels(spec)}
    return replace(spec, Labels=labels, Driver=Driver(spec.Driver.Name))


def _predict_owner(env: ClusterEnv, spec: SecretSpec, current: Secret | None) -> str:
    """Return the owner that the secret will have, whose identity is used to read from Vault."""
    if env.rights is UNRESTRICTED:
        return "" if current is None else current.owner
    if current is not None:
        env.rights.require("update", "secret", get_owner(current), spec.Name)
        return get_owner(current)
    return choose_owner(env.rights, "secret", spec.Name, spec.Labels.get(NAMESPACE_LABEL, ""))


def keeps_value(current: Secret, spec: SecretSpec) -> bool:
    """Return whether a spec requests the same value from the same source as the current secret."""
    source = find_source(current.spec)
    return (
        source is not None
        and source is find_source(spec)
        and current.spec.Templating == spec.Templating
        and source.has_same_value(current.spec, spec)
    )
