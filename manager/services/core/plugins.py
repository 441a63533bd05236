"""Validate services that run a plugin on each node."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.references import InvalidReference, Reference, parse_normalized
from skep.api.types.services import ServiceSpec


def check_plugin_service(spec: ServiceSpec) -> None:
    """Validate a service's PluginSpec, if it has one. Errors: InvalidArgument."""
    template, plugin = spec.TaskTemplate, spec.TaskTemplate.PluginSpec
    if plugin is None:
        return
    if spec.Mode.Global is None:
        raise InvalidArgument("plugins must use global mode")
    _parse_reference("Remote", plugin.remote)
    if plugin.name and _parse_reference("Name", plugin.name).digest:
        raise InvalidSpec("PluginSpec: Name cannot have a digest")
    if any(entry.find("=") < 1 or "\0" in entry for entry in plugin.env):
        raise InvalidSpec("PluginSpec: each entry of Env must have the form NAME=value")
    limits = template.Resources.Limits if template.Resources else None
    container_settings = {
        "networks": template.Networks or spec.Networks,
        "published ports": spec.EndpointSpec and spec.EndpointSpec.Ports,
        "a log driver": template.LogDriver and template.LogDriver.Name,
        "resource limits": limits and (limits.NanoCPUs or limits.MemoryBytes or limits.Pids),
        **{f"the label {key}": key.startswith("skep.") for key in spec.Labels},
    }
    for setting, is_set in container_settings.items():
        if is_set:
            raise InvalidSpec(f"PluginSpec: a plugin service cannot have {setting}")


def _parse_reference(field: str, text: str) -> Reference:
    try:
        return parse_normalized(text)
    except InvalidReference as error:
        raise InvalidSpec(f"PluginSpec: {field} is not a valid reference: {error}") from error
