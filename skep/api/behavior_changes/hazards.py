"""The changes of 0.5.0 that concern hazards."""

from functools import partial
from typing import Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import CompatibilityLevel

_stack_default: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_5, per_stack=True)
BLOCKING_HAZARDS: Final = _stack_default(
    "a deploy or rollback with a blocking hazard, such as a renamed volume",
    "prints the hazard, and goes on",
    "asks at a terminal, and otherwise fails unless `--accept` names the hazard",
)
RENAMED_SERVERS: Final = _stack_default(
    "a new service with the port or host name of a service that `--prune` removes",
    "is refused",
    "takes it over, and the old service stops first",
)
