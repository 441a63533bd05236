"""Qualify the names of a stack's objects, add the namespace label, and resolve references."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from skep.api.derived_names import derive_name
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.client.compose.core.report import Location, Report
from skep.client.compose.core.values import Section

DEFAULT_NETWORK: Final = "default"
PREDEFINED_NETWORKS: Final = ("default", "bridge", "host", "none")

_DNS_NAME: Final = re.compile(r"[a-zA-Z0-9](?:[-_a-zA-Z0-9]{0,61}[a-zA-Z0-9])?")
_FILE_NAME: Final = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]{0,62}[a-zA-Z0-9])?")


@dataclass(frozen=True, slots=True)
class Namespace:
    """A stack's name, and the merged model that defines its objects.

    shares_short_names:  other stacks on an external network reach the services by their keys.
    """

    name: str
    model: Section
    report: Report
    shares_short_names: bool = True

    def qualify(self, key: str) -> str:
        """Prefix a compose file key with the stack's name: `web` becomes `shop_web`."""
        return f"{self.name}_{key}"

    def qualify_service(self, key: str) -> str:
        """Return the full name of a service."""
        return self._make_valid("services", key, self.qualify(key))

    def add_label(self, labels: Mapping[str, str]) -> dict[str, str]:
        """Return a copy of `labels` that includes the stack's namespace label."""
        return {**labels, NAMESPACE_LABEL: self.name}

    def find(self, kind: str, key: str, location: Location) -> tuple[str, Section]:
        """Return the full name and the definition of an object; report it if it is undefined.

        kind: the top-level key, such as `volumes`.
        """
        definitions = self.model.get(kind, {})
        if key not in definitions:
            if (kind, key) != ("networks", DEFAULT_NETWORK):
                message = f"{key} is not defined under the top-level key {kind}"
                self.report.reject(location, message + self.report.suggest(key, definitions))
            return self._make_valid(kind, key, self.qualify(key)), Section(location)
        definition = definitions[key]
        external = definition.get("external")
        name = definition.get("name") or (key if external else self.qualify(key))
        name = external if isinstance(external, str) else name
        return self._make_valid(kind, key, name), definition

    def _make_valid(self, kind: str, key: str, name: str) -> str:
        if not self.report.has_new_defaults:
            return name
        # Swarm names are case-insensitive: if two keys collide, rename the non-lowercase key.
        has_case_conflict = key != key.lower() and key.lower() in self.model.get(kind, ())
        if has_case_conflict and kind != "volumes" and name == self.qualify(key):
            return derive_name(name, name)
        return _to_valid_name(kind, name)


def _to_valid_name(kind: str, name: str) -> str:
    """Return the name if it is valid for this kind of object; otherwise derive a valid name."""
    pattern = _DNS_NAME if kind in ("services", "networks") else _FILE_NAME
    return name if kind == "volumes" or pattern.fullmatch(name) else derive_name(name, name)
