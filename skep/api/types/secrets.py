"""Secrets (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.objects import Annotations, ClusterObject, Driver, Uint, always_null

_Driver = Driver


class SecretSpec(Annotations, frozen=True, kw_only=True, omit_defaults=True):
    """The definition of a secret. Data (base64 in JSON) is set at creation and never returned."""

    Data: bytes = b""
    Driver: _Driver | None = None
    Templating: _Driver | None = None


class Secret(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """A secret of the cluster."""

    Spec: SecretSpec = field(default_factory=SecretSpec)


class FileTarget(Struct, frozen=True, kw_only=True):
    """The file in which a task receives a secret or config. Mode is as in chmod.

    If Mode is omitted, the file is world-readable, whereas Docker's daemon defaults to 0.
    """

    Name: str = ""
    UID: str = ""
    GID: str = ""
    Mode: Uint = 0o444


class SecretReference(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service's reference to a secret. The id identifies the secret; the name is for display."""

    File: FileTarget | None = field(default_factory=always_null)
    SecretID: str = field(default_factory=str)
    SecretName: str = field(default_factory=str)
