"""Keep nightly and hourly schedules from firing during a test.

A scheduled backup would refuse the test's own, or become the snapshot that the test restores.
"""

import re
from datetime import UTC, datetime

_NIGHTLY = r"0 3 \* \* \*"
_IN_HALF_A_DAY = f"0 {(datetime.now(UTC).hour + 12) % 24} * * *"

POSTPONE_SCHEDULES = f"sed -i 's/{_NIGHTLY}/{_IN_HALF_A_DAY}/' compose.yaml"
"""A shell command, for the schedules that `skep init --write` has added."""


def postpone_schedules(text):
    return re.sub(f"{_NIGHTLY}|@hourly", _IN_HALF_A_DAY, text)
