"""The stored state of a managed plugin, and its names."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.api.types.plugins import PluginConfig


class PluginContent(Struct, frozen=True, kw_only=True):
    """The part of a plugin that an upgrade replaces. `directory` is a name, not a path."""

    directory: str
    reference: str
    manifest_digest: str
    config: PluginConfig


class PluginRecord(Struct, frozen=True, kw_only=True):
    """A managed plugin.

    values:      the values of `docker plugin set`, by the option's name.
    service_id:  the swarm service that has installed the plugin, if any.
    variables:   that service's `NAME=value` pairs, which need not be settable.
    """

    id: str
    name: str
    content: PluginContent
    is_enabled: bool = False
    values: dict[str, str] = field(default_factory=dict)
    service_id: str = ""
    variables: tuple[str, ...] = ()

    @property
    def config(self) -> PluginConfig:
        """The plugin's config.json."""
        return self.content.config

    @property
    def capabilities(self) -> tuple[str, ...]:
        """The plugin's types in lower case, without prefix and version: `volumedriver`."""
        types = (kind.lower().partition("/")[0] for kind in self.config.Interface.Types)
        return tuple(kind.removeprefix("docker.") for kind in types)

    @property
    def aliases(self) -> set[str]:
        """The names by which a driver option may refer to the plugin."""
        names = {self.name, str(parse_normalized(self.name))}
        return {self.id, *names, *(name.removesuffix(":latest") for name in names)}


def normalize_name(name: str) -> str:
    """Return a plugin's local name: the short form, with a tag. Errors: InvalidArgument."""
    reference = parse_normalized(name)
    if reference.digest:
        raise InvalidArgument(
            f"the name of a plugin cannot have a digest: {name}; give it an alias"
        )
    return reference.with_default_tag().familiar
