"""Parse the settings of a generated secret, from its labels and its driver's options."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.orchestrator.core.cron_schedule import CronSchedule, parse_cron, parse_zone
from manager.secrets.generate.core.values import ValueFormat, ValueSpec
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import label_error, parse_duration, unquote
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.process.times import SECOND_NS

DRIVER: Final = "generate"
FORMAT: Final = "skep.generate"
LENGTH: Final = f"{FORMAT}.length"
RENEW: Final = f"{FORMAT}.renew"
TIMEZONE: Final = f"{FORMAT}.timezone"

MIN_LENGTH: Final = 16
MAX_LENGTH: Final = 4096
MIN_INTERVAL_S: Final = 5

_LABELS_BY_OPTION: Final = {
    "format": FORMAT,
    "length": LENGTH,
    "renew": RENEW,
    "timezone": TIMEZONE,
}
_MIN_INTERVAL_NS: Final = MIN_INTERVAL_S * SECOND_NS
_MAX_QUOTED_LENGTH: Final = 64


class GenerateSettings(Struct, frozen=True, kw_only=True):
    """The value of a generated secret, and its schedule: an interval, cron times, or neither."""

    value: ValueSpec
    interval_ns: int = 0
    cron: CronSchedule | None = None

    def compute_due_ns(self, since_ns: int) -> int:
        """Return when to renew a version that has been the newest since a time; 0 for never."""
        if self.cron is not None:
            return self.cron.next_ns(since_ns + _MIN_INTERVAL_NS - 1)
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
    """Reject settings without the driver, unless they are stored already. Errors: InvalidSpec."""
    if isinstance(spec, SecretSpec) and is_generated(spec):
        return
    for label in _LABELS_BY_OPTION.values():
        if label in spec.Labels and spec.Labels[label] != stored.get(label):
            hint = f"use --driver {DRIVER}, or `driver` in a stack file"
            raise label_error(label, f"it needs a secret without data: {hint}")


def parse_settings(spec: SecretSpec) -> GenerateSettings:
    """Return a generated secret's settings. Errors: InvalidSpec."""
    labels = collect_labels(spec)
    value, renew = _parse_value(labels), unquote(labels.get(RENEW, "never"))
    is_cron = renew.startswith("@") or "*" in renew or len(renew.split()) >= 5
    if is_cron and parse_duration(renew) is None:
        zone = parse_zone(TIMEZONE, unquote(labels.get(TIMEZONE, "UTC")))
        cron = CronSchedule(cron=parse_cron(RENEW, renew), zone=zone)
        return GenerateSettings(value=value, cron=cron)
    if TIMEZONE in labels:
        raise label_error(TIMEZONE, f"it needs a cron expression in {RENEW}")
    return GenerateSettings(value=value, interval_ns=_parse_interval(renew))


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
                f"the driver {DRIVER} has no option {_quote(option)}: "
                f"its options are {', '.join(_LABELS_BY_OPTION)}"
            )
        if labels.setdefault(label, text) != text:
            raise label_error(label, "the driver's option has another value: remove one")
    return labels


def _parse_value(labels: Mapping[str, str]) -> ValueSpec:
    name = unquote(labels.get(FORMAT, "")) or ValueFormat.PASSWORD
    try:
        value_format = ValueFormat(name.lower())
    except ValueError:
        raise label_error(
            FORMAT, f"expected {', '.join(ValueFormat)}, not {_quote(name)}"
        ) from None
    if LENGTH not in labels:
        return ValueSpec(value_format)
    if value_format is ValueFormat.UUID:
        raise label_error(LENGTH, "a UUID has a fixed length; remove the label")
    text = unquote(labels[LENGTH])
    is_number = text.isdecimal() and len(text) < _MAX_QUOTED_LENGTH
    if not is_number or not MIN_LENGTH <= int(text) <= MAX_LENGTH:
        raise label_error(
            LENGTH, f"expected a number from {MIN_LENGTH} to {MAX_LENGTH}, not {_quote(text)}"
        )
    return ValueSpec(value_format, int(text))


def _parse_interval(text: str) -> int:
    if text.lower() in ("never", "off"):
        return 0
    interval_ns = parse_duration(text) if len(text) <= _MAX_QUOTED_LENGTH else None
    if interval_ns is None or interval_ns < _MIN_INTERVAL_NS:
        raise label_error(
            RENEW,
            f"expected an interval of {MIN_INTERVAL_S}s or more (30d), "
            f"a cron expression (0 3 * * sun) or never, not {_quote(text)}",
        )
    return interval_ns


def _quote(text: str) -> str:
    return repr(text[:_MAX_QUOTED_LENGTH])
