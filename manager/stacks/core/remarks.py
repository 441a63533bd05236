"""Remarks: all that a plan has to say about a change, from a note to an error.

The API has a list for each level. The functions at the end of this file render those lists.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.deploys.plan_notes import PlanNote


class RemarkLevel(Enum):
    """The weight of a remark."""

    NOTE = auto()
    """A guess, or a difference from Compose. Clients show it once, or on request."""
    WARNING = auto()
    HAZARD = auto()
    """A risk, with its remedy."""
    BLOCKING = auto()
    """A hazard that stops the change until the request accepts its name."""
    ERROR = auto()
    """The change is refused."""


class Remark(Struct, frozen=True):
    """One statement about an object of a stack.

    code:     the `HazardKind` of a hazard, or the topic of a note.
    subject:  the kind and name of the object, as in `service shop_db`; "" if the message has it.
    name:     identifies the harm of a blocking hazard.
    returning:  the services and variables whose former value a hazard reports.
    """

    level: RemarkLevel
    code: str
    subject: str
    message: str
    remedy: str = ""
    name: str = ""
    returning: frozenset[tuple[str, str]] = frozenset()

    @classmethod
    def note(cls, topic: str, subject: str, message: str, remedy: str) -> Remark:
        """Return a note. Its texts follow the rules of `PlanNote`."""
        return cls(RemarkLevel.NOTE, topic, subject, message, remedy)

    @classmethod
    def warning(cls, subject: str, message: str) -> Remark:
        """Return a warning."""
        return cls(RemarkLevel.WARNING, "", subject, message)

    @classmethod
    def hazard(cls, kind: HazardKind, subject: str, message: str, remedy: str) -> Remark:
        """Return a hazard that does not block."""
        return cls(RemarkLevel.HAZARD, kind.value, subject, message, remedy)

    @classmethod
    def error(cls, subject: str, message: str) -> Remark:
        """Return an error."""
        return cls(RemarkLevel.ERROR, "", subject, message)

    @classmethod
    def from_hazard(cls, hazard: Hazard) -> Remark:
        """Return a hazard that the admission of services, or a drain, reports too."""
        level = RemarkLevel.BLOCKING if hazard.Name else RemarkLevel.HAZARD
        return cls(level, hazard.Kind, hazard.Object, hazard.Message, hazard.Remedy, hazard.Name)

    @property
    def text(self) -> str:
        """The subject and the message."""
        return f"{self.subject}: {self.message}" if self.subject else self.message

    def as_blocking(self, *facts: object, stack: str = "") -> Remark:
        """Return the hazard with a name, as `Hazard.as_blocking` does."""
        name = _to_hazard(self).as_blocking(*facts, stack=stack).Name
        return replace(self, level=RemarkLevel.BLOCKING, name=name)

    def with_returning(self, variables: Iterable[tuple[str, str]]) -> Remark:
        """Return the hazard as the report of these variables' former values."""
        return replace(self, returning=frozenset(variables))

    def as_gated(self, blocks: bool, *facts: object) -> Remark:
        """Return the hazard as a blocking one, or for older defaults as it is."""
        return self.as_blocking(*facts) if blocks else self

    def as_advice(self) -> Remark:
        """Return the remark in a form that does not block."""
        return replace(self, level=RemarkLevel.HAZARD, name="") if self.name else self


def build_data_hazard(service_name: str, message: str, remedy: str) -> Remark:
    """Return a hazard for the data of a service."""
    return Remark.hazard(HazardKind.DATA, f"service {service_name}", message, remedy)


def build_downtime_hazard(service_name: str, message: str, remedy: str) -> Remark:
    """Return a hazard for the availability of a service."""
    return Remark.hazard(HazardKind.DOWNTIME, f"service {service_name}", message, remedy)


def list_errors(remarks: Iterable[Remark]) -> list[str]:
    """Return the errors as the API has them."""
    return [remark.text for remark in remarks if remark.level is RemarkLevel.ERROR]


def list_warnings(remarks: Iterable[Remark]) -> list[str]:
    """Return each warning once."""
    return [*dict.fromkeys(r.text for r in remarks if r.level is RemarkLevel.WARNING)]


def list_hazards(remarks: Iterable[Remark]) -> list[Hazard]:
    """Return each hazard once, the most severe kind first.

    A hazard is left out if another of at least its weight reports all its former values.
    """
    levels, kinds = (RemarkLevel.HAZARD, RemarkLevel.BLOCKING), [k.value for k in HazardKind]
    hazards: dict[Hazard, frozenset[tuple[str, str]]] = {}
    for remark in (remark for remark in remarks if remark.level in levels):
        hazard = _to_hazard(remark)
        hazards[hazard] = remark.returning.union(hazards.get(hazard, ()))
    for hazard, returning in [*hazards.items()]:
        peers = (v for h, v in hazards.items() if h != hazard and (h.Name or not hazard.Name))
        if returning and any(returning <= variables for variables in peers):
            del hazards[hazard]
    return sorted(hazards, key=lambda hazard: kinds.index(hazard.Kind))


def list_notes(remarks: Iterable[Remark]) -> list[PlanNote]:
    """Return the notes as the API has them."""
    return [
        PlanNote(
            Kind=remark.code, Object=remark.subject, Message=remark.message, Remedy=remark.remedy
        )
        for remark in remarks
        if remark.level is RemarkLevel.NOTE
    ]


def _to_hazard(remark: Remark) -> Hazard:
    return Hazard(
        Kind=remark.code,
        Object=remark.subject,
        Message=remark.message,
        Remedy=remark.remedy,
        Name=remark.name,
    )
