"""The form of a row in the table of steps."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.orchestrator.claims.core.consumers import State
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.service_progress import ServiceProgress
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import DeployStep, StackRevision, StackSnapshot
from skep.api.types.deploys.stacks import FailedTask

_Assess = Callable[[State, StackRevision, list[ServiceProgress], int], list[ServiceProgress]]


@dataclass(frozen=True, kw_only=True)
class StepKind:
    """One kind of work in a deploy. Each function does nothing for a step without such work.

    plan:      returns the steps that prepare a deploy, before it changes any service.
    begin:     starts the work of the current step, in the transaction that enters it.
    assess:    adds the state of that work to the progress of the services.
    assess_rollback:  does so while the deploy rolls back.
    end:       records the result, given the revision before and after it has left a step.
    cancel:    stops the work of a deploy that gives up.
    has_work:  returns whether `do_work` would write. Both also run after a deploy has ended.
    do_work:   starts the work that has waited for something, and removes the leftovers.
    list_failures:  returns the output that explains a failed step.
    """

    plan: Callable[[Changeset, StackSnapshot], list[DeployStep]] = lambda *_: []
    begin: Callable[[Transaction, StackRevision], StackRevision] = lambda _, revision: revision
    assess: _Assess
    assess_rollback: _Assess = lambda _state, _revision, services, _now_ns: services
    end: Callable[[Transaction, StackRevision, StackRevision], None] = lambda *_: None
    cancel: Callable[[Transaction, StackRevision], None] = lambda *_: None
    has_work: Callable[[State, str], bool] = lambda *_: False
    do_work: Callable[[Transaction, str], None] = lambda *_: None
    list_failures: Callable[[State, StackRevision], list[FailedTask]] = lambda *_: []
