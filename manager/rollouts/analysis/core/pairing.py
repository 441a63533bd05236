"""Canary analysis: test whether the canary has more of some bad result than the stable tasks.

Under the null hypothesis, a hit (a request with that result) is the canary's with the probability
of the canary's share. That holds for each hit only if each request was shared by itself. Requests
that followed an earlier one are tested by their `Unit`:

    unit     the gateway has shared  so hits come              and a batch
    REQUEST  each request            one by one                counts in full
    PAGE     a page with its assets  in bursts                 counts as at most one hit
    USER     a sticky user           from one user, for hours  has a wide margin, in its own test

A margin is a minimum effect size. It is modelled by adding assumed hits to the stable count.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from manager.rollouts.analysis.core.evidence import THRESHOLD, EValue
from skep.api.types.networking.gateway import RequestCount

_USER_MAX_GAIN: Final = 1.0


class Unit(Enum):
    """The requests that reach one side together."""

    REQUEST = auto()
    PAGE = auto()
    USER = auto()


class PairedBatch(NamedTuple):
    """Simultaneous requests to both sides, and the canary weight as a fraction."""

    canary: RequestCount
    stable: RequestCount
    unit: Unit
    share: float


class Hits(NamedTuple):
    """The number of a side's requests with the bad result, and of all its requests."""

    hits: int
    requests: int


class PairedTest:
    """A sequential test of one kind of hit.

    The test of users stands apart, because its margin would hide the evidence of other requests.
    """

    def __init__(self, margin: float, user_margin: float, threshold: float = THRESHOLD) -> None:
        self._margin, self._user_margin = margin, user_margin
        self._test = EValue(threshold=threshold)
        self._user_test = EValue(_USER_MAX_GAIN, threshold)

    @property
    def value(self) -> float:
        """The evidence that the canary has more hits."""
        return max(self._test.value, self._user_test.value)

    @property
    def is_conclusive(self) -> bool:
        """Whether the canary has significantly more hits."""
        return self._test.is_conclusive or self._user_test.is_conclusive

    def add(self, batch: PairedBatch, canary: Hits, stable: Hits) -> None:
        """Add the hits of a batch."""
        margin = self._user_margin if batch.unit is Unit.USER else self._margin
        trials = canary.hits + stable.hits + margin * stable.requests
        measured = canary.requests / (canary.requests + stable.requests)
        match batch.unit:
            case Unit.REQUEST:
                self._test.add(canary.hits, trials, measured)
            case Unit.PAGE:
                # Browsers' caches differ, so the canary may have few assets for its share of pages.
                self._test.add(canary.hits, trials, max(measured, batch.share), is_burst=True)
            case Unit.USER:
                self._user_test.add(canary.hits, trials, measured)
