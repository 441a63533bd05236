"""Turn the names of containers and `links` into aliases on the services' networks."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.values import Section


def collect_aliases(
    services: Mapping[str, Section], networks: Mapping[str, Collection[str]], namespace: Namespace
) -> dict[str, dict[str, list[str]]]:
    """Return each service's aliases by network. `networks` has each service's networks.

    A link's alias resolves for the whole network, so it must mean one service there.
    """
    names, report = _Names(networks), namespace.report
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
    if report.acts_as_compose and report.is_compose:
        unnamed = {n: networks[n] for n in services if not services[n].get("container_name")}
        _add_generated_names(names, unnamed, namespace)
    return names.aliases


def _add_generated_names(
    names: _Names, networks: Mapping[str, Collection[str]], namespace: Namespace
) -> None:
    """Give services the name that Compose generates for their first container."""
    definitions = namespace.model.get("networks", {})
    for name, keys in networks.items():
        for key in keys:
            # On an external network, an access policy could refuse a name that the user never
            # wrote.
            if not definitions.get(key, {}).get("external"):
                names.add(f"{namespace.name}-{name}-1", name, key)


class _Names:
    """The names that are taken on each network."""

    def __init__(self, networks: Mapping[str, Collection[str]]) -> None:
        self.aliases: dict[str, dict[str, list[str]]] = {name: {} for name in networks}
        self._owners = {(key, name.lower()): name for name in networks for key in networks[name]}

    def add(self, alias: str, service: str, network: str) -> str:
        """Give a service an alias, unless it is taken; return the service that has it."""
        if (network, alias.lower()) not in self._owners:
            self._owners[network, alias.lower()] = service
            self.aliases[service].setdefault(network, []).append(alias)
        return self._owners[network, alias.lower()]
