"""Configs (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.objects import Annotations, ClusterObject, Driver
from skep.api.types.secrets import FileTarget


class ConfigSpec(Annotations, frozen=True, kw_only=True, omit_defaults=True):
    """The definition of a config. Data is base64-encoded in JSON."""

    Data: bytes = b""
    Templating: Driver | None = None


class Config(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """A config of the cluster."""

    Spec: ConfigSpec = field(default_factory=ConfigSpec)


class RuntimeTarget(Struct, frozen=True):
    """Marks a config as input to the runtime (a credential spec), rather than a file."""


class ConfigReference(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service's reference to a config, which is mounted as a file or used by the runtime."""

    File: FileTarget | None = None
    Runtime: RuntimeTarget | None = None
    ConfigID: str = field(default_factory=str)
    ConfigName: str = field(default_factory=str)
