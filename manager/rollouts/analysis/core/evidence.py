"""An anytime-valid sequential test (a mixture e-process), used by canary analysis.

A hit is a failed or slow request. Under the null hypothesis, each trial is a hit with a probability
of at most `probability`. For several odds ratios r, the test accumulates the likelihood ratio of
the alternative that the odds of a hit are r times as high. Under the null hypothesis their mean is
a supermartingale, so by Ville's inequality the probability that it ever reaches x is at most 1/x.
See Lindon and Malek, "Anytime-Valid Inference for Multinomial Count Data".
"""

from __future__ import annotations

from math import exp, inf, log, log1p
from typing import Final

THRESHOLD: Final = 500.0
"""A false positive rate of 1/500 per test, or 1 % for the five tests that compare a canary."""

_ODDS_RATIOS: Final = (1.5, 2.0, 3.0, 5.0, 10.0, 30.0)
_MAX_LOG: Final = 50.0


class EValue:
    """The e-value against the null hypothesis: it grows if hits are too frequent.

    max_gain: caps the log likelihood ratio of one batch. Concurrent requests are not independent,
    and the cap keeps a single burst from deciding the test.
    """

    def __init__(self, max_gain: float = inf, threshold: float = THRESHOLD) -> None:
        self._threshold = threshold
        self._max_gain = max_gain
        self._log_values = [-inf] * len(_ODDS_RATIOS)
        self._stake_counts = [0] * len(_ODDS_RATIOS)
        self.value = 0.0

    @property
    def is_conclusive(self) -> bool:
        """Whether the null hypothesis is rejected."""
        return self.value >= self._threshold

    def add(
        self, hits: float, trials: float, probability: float, *, is_burst: bool = False
    ) -> None:
        """Add a batch of trials. A conclusive test stays conclusive.

        is_burst: the hits may have one cause, so together they gain at most as much as one hit.
        """
        if not trials or self.is_conclusive:
            return
        for index, ratio in enumerate(_ODDS_RATIOS):
            trial_cost = log1p(probability * (ratio - 1))
            gain = hits * log(ratio) - trials * trial_cost
            if is_burst:
                gain = min(gain, log(ratio) - trial_cost)
            self._log_values[index] = min(
                self._restake(index) + min(gain, self._max_gain), _MAX_LOG
            )
        self.value = sum(map(exp, self._log_values)) / len(_ODDS_RATIOS)

    def _restake(self, index: int) -> float:
        """Return the log e-value of one odds ratio, after topping it up if it has decayed.

        In the betting interpretation of e-values, this places a new stake and so restarts the test.
        Otherwise a long healthy period would mask a later regression. The stakes 1/2, 1/6, 1/12,
        ... sum to 1, so the false positive bound still holds.
        """
        stake_number = self._stake_counts[index] + 1
        stake, current = 1 / (stake_number * (stake_number + 1)), exp(self._log_values[index])
        if current >= stake:
            return self._log_values[index]
        self._stake_counts[index] = stake_number
        return log(current + stake)
