"""Show a setup's plan, and ask for consent to it and, separately, to its firewall rules."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Mapping, Sequence

from skep.api.errors import Conflict
from skep.client.machines.plan import confirm_plan, print_plan
from skep.client.machines.setup.core.plan import Plan
from skep.client.machines.setup.core.steps import describe_rules, describe_unopened
from skep.client.output.terminal import ask, can_ask, print_warnings

Steps = Mapping[str, Sequence[str]]


def raise_problems(problems: Sequence[str], heading: str = "nothing was changed") -> None:
    """Raise a Conflict that lists the problems, if there are any."""
    if problems:
        raise Conflict("".join((f"{heading}:", *(f"\n- {problem}" for problem in problems))))


def agree_on_plan(
    args: argparse.Namespace, make_plan: Callable[[bool], Plan], describe: Callable[[Plan], Steps]
) -> tuple[Plan, bool] | None:
    """Return the plan to carry out, and whether its rules may be added; None with --dry-run.

    make_plan:  takes whether the firewalls may be opened.
    describe:   returns the steps by machine, without the rules.
    Errors:  Conflict if the plan has problems; InvalidArgument if the user declines.
    """
    may_open = args.open_firewall or args.dry_run or can_ask()
    plan = make_plan(may_open)
    has_steps = _show(plan, describe(plan), may_open=may_open)
    if plan.rules and may_open and not args.open_firewall:
        if args.dry_run:
            print_warnings(
                ["the firewall rules need --open-firewall, or your answer to a question"]
            )
        elif not (may_open := ask("Add these firewall rules?")):
            plan = make_plan(may_open)
            has_steps = _show(plan, describe(plan), may_open=may_open)
    if args.dry_run or (has_steps and not confirm_plan(args)):
        return None
    return plan, may_open


def _show(plan: Plan, other_steps: Steps, *, may_open: bool) -> bool:
    """Print a plan, and return whether it changes anything."""
    raise_problems(plan.problems)
    rules = plan.rules if may_open else {}
    steps = {
        name: [*describe_rules(rules.get(name, ())), *other_steps.get(name, ())]
        for name in {**rules, **other_steps}
    }
    print_plan({name: lines or ["nothing to change"] for name, lines in steps.items()})
    print_warnings([*plan.warnings, *(() if may_open else describe_unopened(plan.rules))])
    return any(steps.values())
