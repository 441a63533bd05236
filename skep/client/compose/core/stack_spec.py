"""Convert the model (the parsed and merged compose files) to a stack spec.

`container_name` and `links` become aliases on the services' networks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from msgspec import UNSET

from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.client.compose.core.dependencies import COMPLETE, is_active, resolve_dependencies
from skep.client.compose.core.namespace import PREDEFINED_NETWORKS, Namespace
from skep.client.compose.core.report import Report
from skep.client.compose.core.service_spec import convert_service, get_attachments
from skep.client.compose.core.values import Dictionary, Section

_SOURCES: Final = ("file", "environment", "content", "driver", "command", "sealed")


def select_profiles(
    model: Section, profiles: Collection[str], omitted: Collection[str] = ()
) -> tuple[Section, set[str]]:
    """Remove inactive and omitted services, and the secrets and configs that only they use.

    Returns the remaining model, and the names of the removed services.
    """
    services = model.get("services", {})
    inactive = {name for name, service in services.items() if not is_active(service, profiles)}
    inactive.update(omitted)
    selected = model.copy()
    selected["services"] = _without(model, "services", inactive)
    for kind in ("secrets", "configs"):
        used = _find_used(selected["services"].values(), kind)
        selected[kind] = _without(model, kind, _find_used(services.values(), kind) - used)
    return selected, inactive


def _without(model: Section, kind: str, keys: Collection[str]) -> Dictionary:
    kept = {key: value for key, value in model.get(kind, {}).items() if key not in keys}
    return Dictionary(model.locate(kind), **kept)


def _find_used(services: Iterable[Section], kind: str) -> set[str]:
    return {reference["source"] for service in services for reference in service.get(kind, ())}


def iterate_file_references(model: Section) -> Iterator[Section]:
    """Yield the secrets, configs and security options that refer to a file to be read."""
    for kind in ("secrets", "configs"):
        for definition in model[kind].values():
            if "file" in definition and not definition.get("external"):
                yield definition
    for service in model["services"].values():
        yield from (option for option in service.get("security_opt", ()) if "file" in option)


def convert_stack(
    namespace: Namespace, inactive: Collection[str], contents: Mapping[str, bytes]
) -> StackSpec:
    """Return the spec of a stack. `contents` holds the data of the referenced files, by path."""
    model, report = namespace.model, namespace.report
    services = dict(sorted(model["services"].items()))
    if not services:
        hint = ": activate a profile with --profile" if inactive else ""
        report.reject(model.locate("services"), f"there are no services to deploy{hint}")
    for kind in ("networks", "volumes", "secrets", "configs"):
        for definition in model.get(kind, {}).values():
            _check_external(definition, kind, report)
    graph = resolve_dependencies(services, inactive, report)
    jobs = {name for targets in graph.values() for name in targets if targets[name] == COMPLETE}
    attachments = {name: get_attachments(service) for name, service in services.items()}
    aliases = collect_aliases(services, attachments, namespace)
    service_specs = [
        convert_service(
            name,
            service,
            namespace,
            contents=contents,
            conditions=graph[name],
            must_complete=name in jobs,
            aliases=aliases[name],
        )
        for name, service in services.items()
    ]
    report.check()
    used_networks = {key for keys in attachments.values() for key in keys}
    networks, external_networks = _partition_external(namespace, "networks", used_networks)
    secrets, _ = _partition_external(namespace, "secrets", model["secrets"])
    configs, _ = _partition_external(namespace, "configs", model["configs"])
    return StackSpec(
        Name=namespace.name,
        Services=service_specs,
        Networks=[_convert_network(*network, namespace) for network in networks.items()],
        Secrets=[_convert_secret(*secret, namespace, contents) for secret in secrets.items()],
        Configs=[_convert_config(*config, namespace, contents) for config in configs.items()],
        ExternalNetworks=[name for name in external_networks if name not in PREDEFINED_NETWORKS],
        ExternalSecrets=_list_external(namespace, "secrets"),
        ExternalConfigs=_list_external(namespace, "configs"),
    )


def _partition_external(
    namespace: Namespace, kind: str, keys: Iterable[str]
) -> tuple[dict[str, Section], list[str]]:
    """Return the stack's own objects by full name, and the names of external objects."""
    objects = dict(namespace.find(kind, key, namespace.model.location) for key in sorted(keys))
    own = {name: objects[name] for name in objects if not objects[name].get("external")}
    return own, [name for name in objects if name not in own]


def _list_external(namespace: Namespace, kind: str) -> list[str]:
    used = _find_used(namespace.model["services"].values(), kind)
    return _partition_external(namespace, kind, used)[1]


def _check_external(definition: Section, kind: str, report: Report) -> None:
    external = definition.get("external")
    if not external:
        return
    if isinstance(external, str) and definition.get("name", external) != external:
        report.reject(definition.locate("name"), "conflicts with external.name: remove one")
    for key in sorted(definition.keys() - {"external", "name"}):
        if kind == "volumes" and definition[key]:
            report.reject(definition.locate(key), "cannot be combined with external")
        else:
            report.warn(definition.locate(key), "ignored: an external object exists already")


def _convert_network(name: str, network: Section, namespace: Namespace) -> NetworkCreateRequest:
    ipam = network.get("ipam", {})
    pools = [
        IPAMConfig(
            Subnet=pool["subnet"],
            IPRange=pool.get("ip_range", UNSET),
            Gateway=pool.get("gateway", UNSET),
        )
        for pool in ipam.get("config", ())
    ]
    return NetworkCreateRequest(
        Name=name,
        Driver=network.get("driver") or "overlay",
        Internal=network.get("internal", False),
        Attachable=network.get("attachable", False),
        EnableIPv6=network.get("enable_ipv6"),
        IPAM=IPAM(ipam.get("driver", ""), dict(ipam.get("options", {})) or None, pools)
        if any(ipam.values())
        else None,
        Options=dict(network.get("driver_opts", {})) or None,
        Labels=namespace.add_label(network.get("labels", {})),
    )


def _convert_secret(
    name: str, secret: Section, namespace: Namespace, contents: Mapping[str, bytes]
) -> SecretSpec:
    driver = Driver(secret.get("driver", ""), dict(secret.get("driver_opts", {})))
    if driver.Options and not driver.Name:
        namespace.report.warn(secret.locate("driver_opts"), "ignored: the secret has no driver")
    return SecretSpec(
        Name=name,
        Labels=namespace.add_label(secret.get("labels", {})),
        Data=_get_data(secret, contents, namespace.report),
        Driver=driver if driver.Name else None,
        Templating=_convert_templating(secret),
    )


def _convert_config(
    name: str, config: Section, namespace: Namespace, contents: Mapping[str, bytes]
) -> ConfigSpec:
    return ConfigSpec(
        Name=name,
        Labels=namespace.add_label(config.get("labels", {})),
        Data=_get_data(config, contents, namespace.report),
        Templating=_convert_templating(config),
    )


def _convert_templating(definition: Section) -> Driver | None:
    return Driver(definition["template_driver"]) if definition.get("template_driver") else None


def _get_data(definition: Section, contents: Mapping[str, bytes], report: Report) -> bytes:
    """Return the data of a secret or config, which must have exactly one source."""
    match [source for source in _SOURCES if definition.get(source)]:
        case ["file"]:
            return contents[definition["file"]]
        case ["content"]:
            return str(definition["content"]).encode(errors="surrogateescape")
        case ["environment"]:
            name, value = definition["environment"]
            if value is None:
                report.reject(definition.locate("environment"), f"the variable {name} is not set")
            return str(value).encode(errors="surrogateescape")
        case []:
            report.reject(definition.location, "needs a source, such as file, or external: true")
        case [first, second, *_]:
            report.reject(definition.locate(second), f"cannot be combined with {first}")
    return b""


def collect_aliases(
    services: Mapping[str, Section], networks: Mapping[str, Collection[str]], namespace: Namespace
) -> dict[str, dict[str, list[str]]]:
    """Return each service's aliases by network. `networks` maps services to their networks.

    A link alias is visible to the whole network, so it must be unique on that network.
    """
    names, report = _AliasTable(networks), namespace.report
    for name, service in services.items():
        for key in networks[name] if service.get("container_name") else ():
            if (owner := names.add(service["container_name"], name, key)) != name:
                text = f"ignored: this name belongs to the service {owner}"
                report.warn(service.locate("container_name"), text)
    for name, service in services.items():
        for link in service.get("links", ()):
            target, _, alias = link.partition(":")
            location = service.locate("links")
            shared = [key for key in networks[name] if key in networks.get(target, ())]
            if not shared:
                report.warn(location, f"ignored: no service {target} shares a network with {name}")
            for key in shared if alias else ():
                if (owner := names.add(alias, target, key)) != target:
                    text = f"{alias} would name both {owner} and {target} on the network {key}"
                    report.reject(location, f"{text}: choose another alias")
    if report.has_new_defaults and report.is_compose:
        auto_named = {n: networks[n] for n in services if not services[n].get("container_name")}
        _add_generated_names(names, auto_named, namespace)
    return names.aliases


def _add_generated_names(
    names: _AliasTable, networks: Mapping[str, Collection[str]], namespace: Namespace
) -> None:
    """Add the name that Compose generates for each service's first container as an alias."""
    definitions = namespace.model.get("networks", {})
    for name, keys in networks.items():
        for key in keys:
            # Skip external networks, where an access policy could reject an alias that the user
            # did not ask for.
            if not definitions.get(key, {}).get("external"):
                names.add(f"{namespace.name}-{name}-1", name, key)


class _AliasTable:
    """Tracks which service owns each DNS name on each network."""

    def __init__(self, networks: Mapping[str, Collection[str]]) -> None:
        self.aliases: dict[str, dict[str, list[str]]] = {name: {} for name in networks}
        self._owners = {(key, name.lower()): name for name in networks for key in networks[name]}

    def add(self, alias: str, service: str, network: str) -> str:
        """Add an alias for a service unless it is taken, and return the service that owns it."""
        if (network, alias.lower()) not in self._owners:
            self._owners[network, alias.lower()] = service
            self.aliases[service].setdefault(network, []).append(alias)
        return self._owners[network, alias.lower()]
