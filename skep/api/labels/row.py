"""`Label`, the definition of one `skep.*` label, with methods to read and validate its value."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import StrEnum
from functools import cached_property
from typing import Any, Final, Generic, Literal, TypeAlias, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.value_types import ValueType, label_error, unquote
from skep.api.types.services import ServiceSpec

T = TypeVar("T")
Labels: TypeAlias = Mapping[str, str]
Release: TypeAlias = Literal["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"]

PREFIX: Final = "skep."
_MAX_QUOTED_LENGTH: Final = 100
_PUBLIC_KINDS: Final = frozenset(
    {"switch", "choice", "signal", "integer", "number", "percentage", "quantity", "rate", "size"}
    | {"duration", "date", "cron", "schedule"}
)
"""The types that leave no room for a user's own text."""


class LabelScope(StrEnum):
    """The kind of object that carries a label. The values appear in messages."""

    SERVICE = "a service (--label, or deploy.labels in a stack file)"
    CONTAINER = "a container"
    SECRET = "a secret or config"  # noqa: S105 - not a password
    NETWORK = "a network's labels"
    NETWORK_OPTIONS = "a network's options (--opt, or driver_opts in a stack file)"
    VOLUME = "a volume"
    NODE = "a node"
    SWARM = "the swarm (skep cluster label)"


class Access(StrEnum):
    """Who may set a label under an access policy."""

    ADMIN = "administrators"
    USER = "all who may change the object"
    """Hosts, ports, Vault paths, secrets and services in the value are checked separately."""
    REQUESTS = "users with the entitlement daemon-requests"
    """The label names a URL that the managers call, or a secret that they send to that URL."""
    EXEC = "users with the right to exec in the service's containers"
    PRIVILEGE = "users with the entitlement or the role that the value asks for"


class Topic(Struct, frozen=True):
    """The feature that a label belongs to.

    name:    a plural noun, for headings and messages.
    page:    its guide, relative to docs/.
    prefix:  if set, an unknown label with this prefix is refused.
    """

    name: str
    page: str
    prefix: str = ""


class Prerequisite(Struct, frozen=True):
    """A prerequisite for a label to take effect.

    A prerequisite without a predicate is only documented. The feature's own code checks it, since
    it depends on a secret's driver, the label's value, or other state that only managers know.

    text:               completes the sentence "it needs …".
    is_met:             tests the labels of the same object.
    is_met_by_service:  tests the rest of a service's spec.
    is_required:        if true, an unmet prerequisite is an error; otherwise it is a warning.
    checked_on_change:  if true, it is enforced only when the label is added or changed.
    scope:              if set, it applies only to this kind of object, and the help omits it.
    """

    text: str
    is_met: Callable[[Labels], object] = lambda _: True
    is_met_by_service: Callable[[ServiceSpec], object] = lambda _: True
    is_required: bool = True
    checked_on_change: bool = False
    scope: LabelScope | None = None


class Label(Struct, Generic[T], frozen=True, kw_only=True, eq=False, dict=True):
    """A label definition: one row of the label table.

    name:            a trailing `NAME` stands for a user-defined suffix.
    since:           the first release that reads the label. All managers must run it.
    default:         the value if the label is absent, as a user would write it.
    default_note:    describes a default that depends on something else.
    needs:           the prerequisites for the label to take effect.
    replaces_tasks:  the label is part of the task template, so a change replaces tasks (tasks.py).
    may_be_empty:    an empty value is treated as unset.
    is_raw:          quotes and spaces around the value are part of it.
    is_public:       its text holds only names, so plans, errors and notifications may show it.
    is_internal:     Skep sets the label itself.
    """

    name: str
    type: ValueType[T]
    topic: Topic
    since: Release
    help: str
    scopes: tuple[LabelScope, ...] = (LabelScope.SERVICE,)
    access: Access = Access.ADMIN
    default: str = ""
    default_note: str = ""
    needs: tuple[Prerequisite, ...] = ()
    max_length: int | None = None
    replaces_tasks: bool = False
    may_be_empty: bool = False
    is_raw: bool = False
    is_public: bool = False
    is_internal: bool = False

    def __str__(self) -> str:
        return self.name

    @property
    def prefix(self) -> str:
        """The name without its user-defined suffix."""
        return self.name.removesuffix("NAME")

    @property
    def has_public_values(self) -> bool:
        """Whether the row or its type is listed as public."""
        return self.is_public or self.type.kind in _PUBLIC_KINDS

    @property
    def is_tuning(self) -> bool:
        """Whether a default takes the label's place, so that no feature ends with its removal."""
        return self.default not in ("", "off", "false")

    def may_show(self, text: str) -> bool:
        """Return whether a value is public: a keyword, or a valid value of a public label."""
        return text in self.type.words or (self.has_public_values and self.accepts(text))

    @cached_property
    def default_value(self) -> T:
        """The parsed default."""
        return self.type.parse(self.default) if self.default else self.type.zero

    def read(self, labels: Labels) -> T:
        """Return the value on a stored object, or the default if it is absent or invalid.

        An older release may have stored any value.
        """
        if self.name not in labels:  # the common case, several times for each new task
            return self.default_value
        try:
            return self.parse_text(labels[self.name]) if self.is_set(labels) else self.default_value
        except InvalidSpec:
            return self.default_value

    def find(self, labels: Labels) -> T | None:
        """Return the value on a stored object, or None if it is absent or invalid."""
        try:
            return self.parse_text(labels[self.name]) if self.is_set(labels) else None
        except InvalidSpec:
            return None

    def parse(self, labels: Labels) -> T:
        """Return the value, or the default if it is absent.

        Errors:  InvalidSpec, if the value is invalid, or a required label is missing.
        """
        if not self.is_set(labels):
            return self.default_value
        value = self.parse_text(labels[self.name])
        for prerequisite in self.needs:
            if prerequisite.is_required and not prerequisite.is_met(labels):
                raise self.error(f"it needs {prerequisite.text}")
        return value

    def parse_service(self, spec: ServiceSpec) -> T:
        """Like `parse`, but also check the label's requirements on a service's spec."""
        value = self.parse(spec.Labels)
        for prerequisite in self.needs if self.is_set(spec.Labels) else ():
            if prerequisite.is_required and not prerequisite.is_met_by_service(spec):
                raise self.error(f"it needs {prerequisite.text}")
        return value

    def parse_text(self, text: str) -> T:
        """Parse one value. Errors: InvalidSpec."""
        if self.max_length is not None and len(text) > self.max_length:
            raise self.error(f"it has {len(text)} characters; the limit is {self.max_length}")
        text = text if self.is_raw else unquote(text)
        try:
            return self.type.parse(text)
        except ValueError as error:
            quoted = f", not {text[:_MAX_QUOTED_LENGTH]!r}" if self.has_public_values else ""
            raise self.error(str(error) or f"write {self.type.hint}{quoted}") from None

    def is_set(self, labels: Labels) -> bool:
        """Return whether an object has the label, whatever its value."""
        text = labels.get(self.name)
        if text is None or not self.may_be_empty:
            return text is not None
        return bool(text if self.is_raw else unquote(text))

    def select(self, labels: Labels) -> dict[str, str]:
        """Return the raw values of a label that ends with `NAME`, keyed by their suffixes."""
        prefix = self.prefix
        return {key[len(prefix) :]: text for key, text in labels.items() if key.startswith(prefix)}

    def bind(self, key: str) -> Label[T]:
        """Return this label renamed to `key`, which has the actual suffix in place of `NAME`."""
        return self if key == self.name else replace(self, name=key)

    def normalize(self, text: str) -> str:
        """Convert a value to a form that all releases parse, or else return it unchanged."""
        if self.type.respell is None or self._is_parsable(text):
            return text
        respelled = self.type.respell(unquote(text).lower())
        return respelled if respelled and self._is_parsable(respelled) else text

    def has_same_meaning(self, first: str, second: str) -> bool:
        """Return whether two stored values are equal, or are valid spellings of one value."""
        values = [self.find({self.name: text}) for text in (first, second)]
        return first == second or (values[0] is not None and values[0] == values[1])

    def accepts(self, text: str) -> bool:
        """Return whether a user may write this value, in any spelling."""
        return not self.is_set({self.name: text}) or self._is_parsable(self.normalize(text))

    def error(self, reason: str) -> InvalidSpec:
        """Return an error that names the label."""
        return label_error(self.name, reason)

    def _is_parsable(self, text: str) -> bool:
        try:
            self.parse_text(text)
        except InvalidSpec:
            return False
        return True


def requires_opt_in(
    label: Label[Any], reason: str = "", *, is_required: bool = True
) -> Prerequisite:
    """Return a prerequisite that another label is set on the same object."""
    return Prerequisite(
        f"{label}, {reason}" if reason else label.name, label.is_set, is_required=is_required
    )
