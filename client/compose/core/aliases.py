"""Turn `container_name` and `links` into aliases on the services' networks."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from client.compose.core.report import Report
from client.compose.core.values import Section


def collect_aliases(
    services: Mapping[str, Section], networks: Mapping[str, Collection[str]], report: Report
) -> dict[str, dict[str, list[str]]]:
    """Return the further names of each service, by network. `networks` are those that each joins.

    A link's alias resolves for the whole network, so it must mean one service there.
    """
    names = _Names(networks)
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
    return names.aliases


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
