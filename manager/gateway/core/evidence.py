"""A sequential test that stays valid however often it is read: a mixture e-process.

Each trial is a hit with a probability of at most `probability`, unless something is wrong. For
several ratios r, the test bets that the odds of a hit are r times as high. While nothing is wrong,
no bet gains on average, so by Ville's inequality the sum ever reaches x with a probability of at
most 1/x. See Lindon and Malek, "Anytime-Valid Inference for Multinomial Count Data".
"""

from __future__ import annotations

from math import exp, inf, log, log1p
from typing import Final

THRESHOLD: Final = 500.0
"""Five tests compare the sides of a rollout, so each may be wrong once in 500 rollouts."""

_RATIOS: Final = (1.5, 2.0, 3.0, 5.0, 10.0, 30.0)
_MAX_LOG: Final = 50.0


class Evidence:
    """The evidence that hits are more frequent than the null hypothesis allows.

    max_gain: the logarithm of the most that one batch can multiply it by. Requests of one moment
    are not independent, and a limit keeps a single burst from deciding.
    """

    def __init__(self, max_gain: float = inf) -> None:
        self._max_gain = max_gain
        self._logs = [-inf] * len(_RATIOS)
        self._stakes = [0] * len(_RATIOS)
        self.value = 0.0

    @property
    def is_conclusive(self) -> bool:
        """Whether chance no longer explains the hits."""
        return self.value >= THRESHOLD

    def add(self, hits: float, trials: float, probability: float) -> None:
        """Add a batch of trials. A conclusive test stays conclusive."""
        if not trials or self.is_conclusive:
            return
        for index, ratio in enumerate(_RATIOS):
            gain = hits * log(ratio) - trials * log1p(probability * (ratio - 1))
            self._logs[index] = min(self._restake(index) + min(gain, self._max_gain), _MAX_LOG)
        self.value = sum(map(exp, self._logs)) / len(_RATIOS)

    def _restake(self, index: int) -> float:
        """Return a bet's logarithm, after a new stake if it has lost the earlier ones.

        Otherwise a good hour would hide a version that fails afterwards. The stakes 1/2, 1/6,
        1/12, ... add up to 1, so the bound holds.
        """
        number = self._stakes[index] + 1
        stake, held = 1 / (number * (number + 1)), exp(self._logs[index])
        if held >= stake:
            return self._logs[index]
        self._stakes[index] = number
        return log(held + stake)
