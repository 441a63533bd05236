"""The labels of secrets and configs, and the service labels that control how tasks use them."""

from __future__ import annotations

import sys
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic
from skep.api.labels.value_types import (
    AUTO,
    ValueType,
    choice,
    integer,
    or_off,
    parse_duration,
    sequence,
    text,
)
from skep.api.signals import parse_signal
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS

VERSIONS: Final = Topic("new versions of secrets and configs", "reference/secrets.md#versions")
SEALING: Final = Topic("sealed secrets", "reference/sealed-secrets.md")
EXPIRY: Final = Topic("expiry dates", "reference/secrets.md#expiry")
GENERATED: Final = Topic(
    "generated secrets", "reference/secrets.md#generated-secrets", "skep.generate."
)
RELOADS: Final = Topic(
    "changes without a restart", "reference/secrets.md#change-without-a-restart", "skep.secrets."
)
VARIABLES: Final = Topic(
    "secret variables", "reference/secrets.md#environment-variables", "skep.secrets."
)

KEEP_ALL: Final = sys.maxsize
MIN_RENEWAL_NS: Final = 5 * SECOND_NS

_VALID_YEARS: Final = range(1971, 9999)
_MAX_VALUE_LENGTH: Final = 64
_VERSION_COUNT: Final = integer(1, 1000)
_GENERATED_LENGTH: Final = integer(16, 4096)


class SealedForm(StrEnum):
    """Whether a sealed file has one value for the whole secret, or one for each variable."""

    FILE = "file"
    VARIABLES = "variables"


class ChangeMode(StrEnum):
    """How a task gets a new version: the task is replaced, or its files are swapped in place."""

    RESTART = "restart"
    SIGNAL = "signal"
    NONE = "none"


class ValueFormat(StrEnum):
    """The format of a generated value."""

    PASSWORD = "password"  # noqa: S105 - not a password
    HEX = "hex"
    BASE64 = "base64"
    BASE64URL = "base64url"
    UUID = "uuid"
    BYTES = "bytes"


class Expiry(Struct, frozen=True, kw_only=True):
    """The value of `skep.expires`. For `never`, both fields are 0."""

    date_ns: int = 0
    duration_ns: int = 0

    def compute_end_ns(self, created_ns: int) -> int:
        """Return the expiry time of a version created at `created_ns`; 0 if it never expires."""
        return created_ns + self.duration_ns if self.duration_ns else self.date_ns


def _parse_expiry(value: str) -> Expiry:
    """Parse a duration, or an ISO 8601 time, which is in UTC unless it has an offset."""
    if len(value) > _MAX_VALUE_LENGTH:
        raise ValueError
    if duration_ns := parse_duration(value):
        return Expiry(duration_ns=duration_ns)
    try:
        date = datetime.fromisoformat(value.upper())
    except ValueError:
        raise ValueError from None
    if date.year not in _VALID_YEARS:
        raise ValueError
    return Expiry(date_ns=int(date.replace(tzinfo=date.tzinfo or UTC).timestamp()) * 10**9)


def _parse_renewal(value: str) -> int | str:
    """Return an interval in nanoseconds, or the value itself if it looks like a cron expression."""
    interval_ns = parse_duration(value) if len(value) <= _MAX_VALUE_LENGTH else None
    if interval_ns is None and (value.startswith("@") or "*" in value or len(value.split()) >= 5):
        return value
    if interval_ns is None or interval_ns < MIN_RENEWAL_NS:
        raise ValueError
    return interval_ns


def _parse_length(value: str) -> int:
    is_number = value.isdecimal() and len(value) < _MAX_VALUE_LENGTH
    return _GENERATED_LENGTH.parse(str(int(value)) if is_number else "")


def _parse_catchable_signal(value: str) -> str:
    try:
        if parse_signal(value) not in map(parse_signal, ("KILL", "STOP")):
            return value
    except InvalidArgument:
        pass
    raise ValueError


def _has_secret_or_config(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and bool(container.Secrets or container.Configs)


ROTATE: Final = Label(
    name="skep.rotate",
    type=AUTO,
    topic=VERSIONS,
    since="0.2.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default_note="`auto` in `skep stack deploy`, and `off` in an update through Docker's API",
    is_raw=True,
    help="Whether an update with new data creates a new version.",
)
KEEP_VERSIONS: Final = Label(
    name="skep.keep-versions",
    type=replace(
        _VERSION_COUNT,
        hint=f"{_VERSION_COUNT.hint}, which includes the current version, or all",
        parse=lambda value: KEEP_ALL if value.lower() == "all" else _VERSION_COUNT.parse(value),
        words=("all",),
    ),
    topic=VERSIONS,
    since="0.3.0",
    scopes=(LabelScope.SECRET, LabelScope.SWARM),
    access=Access.USER,
    default_note="on a secret or config, the swarm's",
    help="How many versions are kept. Versions that are in use are never removed.",
)
VERSION_OF: Final = Label(
    name="skep.version-of",
    type=text("the name of a secret or config"),
    topic=VERSIONS,
    since="0.2.0",
    scopes=(LabelScope.SECRET,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="The name of the secret or config that an older version belongs to.",
)
SEALED: Final = Label(
    name="skep.sealed",
    type=replace(
        choice(SealedForm), hint="file or variables; the key `sealed` outside `x-skep` takes a path"
    ),
    topic=SEALING,
    since="0.5.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    help="`skep stack deploy` sets it to the form of the secret's sealed file.",
)
EXPIRES: Final = Label(
    name="skep.expires",
    type=or_off(
        ValueType(
            "date",
            "a date (2030-01-31, 2030-01-31T12:00:00Z), a duration (90d)",
            _parse_expiry,
            Expiry(),
        ),
        Expiry(),
        "never off",
    ),
    topic=EXPIRY,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default_note="the expiry date of a certificate in the content",
    help="When a version expires: at a date, or some time after its creation.",
)

_NEEDS_GENERATOR: Final = Prerequisite("--driver generate")
GENERATE_FORMAT: Final = Label(
    name="skep.generate",
    type=choice(ValueFormat),
    topic=GENERATED,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="password",
    needs=(_NEEDS_GENERATOR,),
    may_be_empty=True,
    help="The format of the value that the driver `generate` creates.",
)
GENERATE_LENGTH: Final = Label(
    name="skep.generate.length",
    type=replace(_GENERATED_LENGTH, parse=_parse_length),
    topic=GENERATED,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="32",
    needs=(_NEEDS_GENERATOR,),
    help="The length in characters for a password, else in random bytes. A UUID has no length.",
)
# Only managers validate cron expressions and time zones, since the client lacks the libraries.
GENERATE_RENEW: Final = Label[int | str](
    name="skep.generate.renew",
    type=or_off(
        ValueType(
            "schedule",
            "an interval of 5s or more (30d), a cron expression (0 3 * * sun)",
            _parse_renewal,
            0,
        ),
        0,
        "never off",
    ),
    topic=GENERATED,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="never",
    needs=(_NEEDS_GENERATOR,),
    help="When the cluster generates a new version.",
)
GENERATE_TIMEZONE: Final = Label(
    name="skep.generate.timezone",
    type=text("a time zone, such as Europe/Berlin"),
    topic=GENERATED,
    since="0.3.0",
    scopes=(LabelScope.SECRET,),
    access=Access.USER,
    default="UTC",
    needs=(_NEEDS_GENERATOR, Prerequisite(f"a cron expression in {GENERATE_RENEW}")),
    is_public=True,
    help=f"The time zone of a cron expression in `{GENERATE_RENEW}`.",
)

CHANGE_MODE: Final = Label(
    name="skep.secrets.change-mode",
    type=choice(ChangeMode),
    topic=RELOADS,
    since="0.3.0",
    access=Access.USER,
    default="restart",
    needs=(
        Prerequisite(
            "a secret or a config", is_met_by_service=_has_secret_or_config, is_required=False
        ),
    ),
    replaces_tasks=True,
    help="How tasks get a new version of a secret or config: they are replaced, or their files "
    "change, with or without a signal.",
)
CHANGE_SIGNAL: Final = Label(
    name="skep.secrets.change-signal",
    type=ValueType(
        "signal",
        "a signal that a process can handle, such as SIGHUP or SIGUSR1",
        _parse_catchable_signal,
        "",
        ("SIGHUP", "SIGUSR1", "SIGUSR2"),
    ),
    topic=RELOADS,
    since="0.3.0",
    access=Access.USER,
    default="SIGHUP",
    needs=(
        Prerequisite(
            f"{CHANGE_MODE}=signal",
            lambda labels: CHANGE_MODE.read(labels) is ChangeMode.SIGNAL,
            checked_on_change=True,
        ),
    ),
    replaces_tasks=True,
    help="The signal that is sent to a task after its files have changed.",
)
SECRET_VARIABLE: Final = Label(
    name="skep.secrets.env.NAME",
    type=text("the target of one of the service's secrets or configs"),
    topic=VARIABLES,
    since="0.3.0",
    access=Access.USER,
    replaces_tasks=True,
    help="Sets the environment variable NAME to the content of a secret or config.",
)
SECRET_ENV_FILES: Final = Label(
    name="skep.secrets.env-file",
    type=sequence(
        "targets of the service's secrets or configs, separated by commas",
        lambda value: tuple(target.strip() for target in value.split(",")),
    ),
    topic=VARIABLES,
    since="0.4.0",
    access=Access.USER,
    replaces_tasks=True,
    help="Secrets or configs in the form of a `.env` file, whose lines become variables.",
)
