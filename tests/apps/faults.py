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


URL_IS_NOT_ROTATED = Fault(
    "a rotation knows only the clients with the same secret, and none with the password in a URL",
    r"no write works: (the connections were renewed|`skep secret rotate \w+_db_password)",
)
WARNING_IS_UNCHECKED = Fault(
    "a rotation warns of clients elsewhere, without looking for any",
    r"false warning: .*get the password from elsewhere",
)

PASSWORD_WARNINGS = dict.fromkeys(
    ("new_password", "new_password_in_canary"), (WARNING_IS_UNCHECKED,)
)
