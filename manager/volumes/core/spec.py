"""Validate the spec of a new cluster volume, and its updates."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from manager.state.core.names import quoted
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import NO_DATA_REASON, Secret
from manager.state.queries.secret_versions import get_original_name
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.cluster_volumes import (
    CapacityRange,
    ClusterVolumeSpec,
    VolumeAccessMode,
    VolumeSecret,
)

_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,127}")  # CSI allows 128 bytes
_SECRET_KEY: Final = re.compile(r"[a-zA-Z0-9_.-]+")
_AVAILABILITIES: Final = ("active", "pause", "drain")
_MAX_BYTES: Final = (1 << 63) - 1
_MAX_VOLUME_SECRET_BYTES: Final = 16 << 10


def check_name(noun: str, name: str) -> None:
    """Reject an invalid volume or group name. Errors: InvalidSpec."""
    if not _NAME.fullmatch(name):
        raise InvalidSpec(
            f"invalid {noun} name {quoted(name)}: use 1 to 128 letters, digits, '_', '.' and '-', "
            "and begin with a letter or a digit"
        )


def normalize_spec(spec: ClusterVolumeSpec) -> ClusterVolumeSpec:
    """Validate a spec, and return it with defaults filled in. Errors: InvalidSpec."""
    if spec.Group:
        check_name("group", spec.Group)
    capacity = spec.CapacityRange or CapacityRange()
    if not 0 <= capacity.RequiredBytes <= (capacity.LimitBytes or _MAX_BYTES) <= _MAX_BYTES:
        raise InvalidSpec("the required bytes must be between 0 and the limit bytes")
    mode = spec.AccessMode or VolumeAccessMode()
    if mode.MountVolume and mode.BlockVolume:
        raise InvalidSpec("a volume has the type mount or the type block, not both")
    mode = replace(
        mode,
        Scope=_parse_choice("scope", mode.Scope, ("single", "multi")),
        Sharing=_parse_choice("sharing", mode.Sharing, ("none", "readonly", "onewriter", "all")),
    )
    if not mode.MountVolume and not mode.BlockVolume:  # the CLI sends this for an unknown --type
        raise InvalidSpec("a volume needs the type mount or the type block")
    availability = _parse_choice("availability", spec.Availability, _AVAILABILITIES)
    return replace(spec, AccessMode=mode, Availability=availability)


def resolve_secrets(tx: Transaction, name: str, spec: ClusterVolumeSpec) -> ClusterVolumeSpec:
    """Return the spec with each secret referenced by name, since a rotation changes its id.

    Errors:  InvalidSpec.
    """
    resolved: dict[str, VolumeSecret] = {}
    for reference in spec.Secrets:
        key = reference.Key
        if not _SECRET_KEY.fullmatch(key) or key in resolved:
            raise InvalidSpec(f"invalid or repeated key {quoted(key)}: write --secret KEY=SECRET")
        version = tx.secrets.get(reference.Secret) or tx.secrets.find(name=reference.Secret)
        secret = tx.secrets.find(name=get_original_name(version)) if version else None
        if secret is None or secret.is_internal:
            raise InvalidSpec(f"secret not found: {quoted(reference.Secret)}")
        check_volume_secret(name, secret)
        resolved[key] = VolumeSecret(Key=key, Secret=secret.spec.Name)
    return replace(spec, Secrets=[*resolved.values()])


def apply_update(stored: ClusterVolumeSpec, sent: ClusterVolumeSpec) -> ClusterVolumeSpec:
    """Return the spec after an update, which may omit any field. Errors: InvalidSpec."""
    for name in stored.__struct_fields__:
        value = getattr(sent, name)
        if name != "Availability" and value and value != getattr(stored, name):
            raise InvalidSpec(f"only a volume's Availability can be updated, not its {name}")
    availability = sent.Availability or stored.Availability
    return replace(
        stored, Availability=_parse_choice("availability", availability, _AVAILABILITIES)
    )


def _parse_choice(noun: str, value: str, choices: tuple[str, ...]) -> str:
    if value and value not in choices:
        raise InvalidSpec(f"invalid {noun} {quoted(value)}: expected one of {', '.join(choices)}")
    return value or choices[0]


def check_volume_secret(volume_name: str, secret: Secret) -> None:
    """Reject a secret that cannot be passed to a CSI plugin. Errors: InvalidSpec."""
    subject, data = f"volume {volume_name}: secret {secret.spec.Name}", secret.spec.Data
    if not data or secret.spec.Templating:
        raise InvalidSpec(f"{subject} {NO_DATA_REASON}")
    if len(data) > _MAX_VOLUME_SECRET_BYTES or data.decode(errors="ignore").encode() != data:
        raise InvalidSpec(f"{subject} must be UTF-8 text of at most 16 KiB")
