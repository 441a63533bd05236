"""Parse the settings of a generated secret, and generate random values in the requested format.

The settings come from the secret's labels and its driver's options.
"""

from __future__ import annotations

import base64
import string
from collections.abc import Callable, Mapping
from typing import Final, TypeAlias
from uuid import UUID

from msgspec import Struct

from manager.orchestrator.core.cron_schedule import CronSchedule, parse_cron, parse_zone
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import (
    GENERATE_FORMAT,
    GENERATE_LENGTH,
    GENERATE_RENEW,
    GENERATE_TIMEZONE,
    MIN_RENEWAL_NS,
    ValueFormat,
)
from skep.api.labels.value_types import label_error
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec

DRIVER: Final = "generate"

_LABELS_BY_OPTION: Final = {
    "format": GENERATE_FORMAT.name,
    "length": GENERATE_LENGTH.name,
    "renew": GENERATE_RENEW.name,
    "timezone": GENERATE_TIMEZONE.name,
}
_MAX_QUOTED_LENGTH: Final = 64

RandomBytes: TypeAlias = Callable[[int], bytes]
"""Returns the given number of bytes from a cryptographic generator."""

_CHARACTER_CLASSES: Final = (string.ascii_uppercase, string.ascii_lowercase, string.digits)
_ALPHABET: Final = "".join(_CHARACTER_CLASSES)
# Bytes at or above this limit are discarded, to avoid modulo bias.
_UNBIASED_LIMIT: Final = 256 - 256 % len(_ALPHABET)
_UUID_BYTES: Final = 16


class GenerateSettings(Struct, frozen=True, kw_only=True):
    """A generated secret's format, and its optional renewal interval or cron schedule."""

    value: ValueSpec
    interval_ns: int = 0
    cron: CronSchedule | None = None

    def compute_due_ns(self, since_ns: int) -> int:
        """Return when to renew a version that became current at `since_ns`; 0 for never."""
        if self.cron is not None:
            return self.cron.next_ns(since_ns + MIN_RENEWAL_NS - 1)
        return since_ns + self.interval_ns if self.interval_ns else 0


def is_generated(spec: SecretSpec) -> bool:
    """Return whether the cluster generates a secret's value."""
    return spec.Driver is not None and spec.Driver.Name == DRIVER


def check_generated_secret(spec: SecretSpec) -> None:
    """Reject a generated secret with invalid settings. Errors: InvalidSpec."""
    parse_settings(spec)
    if spec.Templating is not None and spec.Templating.Name:
        raise InvalidSpec("a generated secret cannot be a template: remove the template driver")


def check_has_driver(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject new or changed generator labels without the generate driver. Errors: InvalidSpec."""
    if isinstance(spec, SecretSpec) and is_generated(spec):
        return
    for label in _LABELS_BY_OPTION.values():
        if label in spec.Labels and spec.Labels[label] != stored.get(label):
            hint = f"use --driver {DRIVER}, or `driver` in a stack file"
            raise label_error(label, f"it needs a secret without data: {hint}")


def parse_settings(spec: SecretSpec) -> GenerateSettings:
    """Return a generated secret's settings. Errors: InvalidSpec."""
    labels = collect_labels(spec)
    value, renew = _parse_value(labels), GENERATE_RENEW.parse(labels)
    if isinstance(renew, str):
        zone = parse_zone(GENERATE_TIMEZONE.name, GENERATE_TIMEZONE.parse(labels))
        cron = CronSchedule(cron=parse_cron(GENERATE_RENEW.name, renew), zone=zone)
        return GenerateSettings(value=value, cron=cron)
    if GENERATE_TIMEZONE.is_set(labels):
        raise GENERATE_TIMEZONE.error(f"it needs a cron expression in {GENERATE_RENEW}")
    return GenerateSettings(value=value, interval_ns=renew)


def has_same_value(stored: SecretSpec, new: SecretSpec) -> bool:
    """Return whether two specs ask for the same format and length. Errors: InvalidSpec."""
    return _parse_value(collect_labels(stored)) == _parse_value(collect_labels(new))


def collect_labels(spec: SecretSpec) -> dict[str, str]:
    """Return a secret's settings as labels, including its driver's options. Errors: InvalidSpec."""
    known = _LABELS_BY_OPTION.values()
    labels = {label: spec.Labels[label] for label in known if label in spec.Labels}
    for option, text in ({} if spec.Driver is None else spec.Driver.Options).items():
        label = _LABELS_BY_OPTION.get(option, option)
        if label not in known:
            raise InvalidSpec(
                f"the driver {DRIVER} has no option {option[:_MAX_QUOTED_LENGTH]!r}: "
                f"its options are {', '.join(_LABELS_BY_OPTION)}"
            )
        if labels.setdefault(label, text) != text:
            raise label_error(label, "the driver's option has another value: remove one")
    return labels


def _parse_value(labels: Mapping[str, str]) -> ValueSpec:
    value_format = GENERATE_FORMAT.parse(labels)
    if value_format is ValueFormat.UUID and GENERATE_LENGTH.is_set(labels):
        raise GENERATE_LENGTH.error("a UUID has a fixed length; remove the label")
    return ValueSpec(value_format, GENERATE_LENGTH.parse(labels))


class ValueSpec(Struct, frozen=True):
    """The format and length of a value to generate.

    `length` is the number of characters for a password, and of random bytes for other formats.
    """

    format: ValueFormat = GENERATE_FORMAT.default_value
    length: int = GENERATE_LENGTH.default_value


def generate_value(spec: ValueSpec, random_bytes: RandomBytes) -> bytes:
    """Return a new value, without a trailing newline."""
    match spec.format:
        case ValueFormat.PASSWORD:
            return _generate_password(spec.length, random_bytes).encode()
        case ValueFormat.HEX:
            return random_bytes(spec.length).hex().encode()
        case ValueFormat.BASE64:
            return base64.b64encode(random_bytes(spec.length))
        case ValueFormat.BASE64URL:
            return base64.urlsafe_b64encode(random_bytes(spec.length)).rstrip(b"=")
        case ValueFormat.UUID:
            return str(UUID(bytes=random_bytes(_UUID_BYTES), version=4)).encode()
        case ValueFormat.BYTES:
            return random_bytes(spec.length)


def _generate_password(length: int, random_bytes: RandomBytes) -> str:
    """Return letters and digits, with at least one of each class, as password policies demand."""
    while True:
        numbers = [byte for byte in random_bytes(2 * length) if byte < _UNBIASED_LIMIT][:length]
        password = "".join(_ALPHABET[number % len(_ALPHABET)] for number in numbers)
        if len(password) == length and all(set(password) & set(c) for c in _CHARACTER_CLASSES):
            return password
