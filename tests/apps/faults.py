"""Skep's known faults. An application names the steps in which it meets each.

Such a step is a strict expected failure. It fails for any other problem, or if the fault is gone.
"""

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Fault:
    """`symptom` is a pattern for the start of the problem that judge.py reports."""

    cause: str
    symptom: str

    def shows_in(self, problem):
        return re.match(self.symptom, problem, re.DOTALL) is not None
