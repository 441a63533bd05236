"""Write the manual's table of the judge's policies."""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum

from manager.releases.evidence import Excuse, FailureKind
from manager.releases.policies import POLICIES, PhasePolicy, Symptom
from reference.markdown import format_table, replace_table

_COLUMNS = ("phase", "fails on", "waits for", "counts", "excuses")


def update_page(page: str) -> str:
    """Return the page with the table below its notice written again."""
    table = format_table(_COLUMNS, map(_format_row, POLICIES))
    return replace_table(page, "manager/releases/policies.py", table)


def _format_row(policy: PhasePolicy) -> list[str]:
    return [
        policy.phase,
        _join(Symptom, policy.fails_on),
        _join(Symptom, policy.waits_for),
        _join(FailureKind, policy.counts),
        _join(Excuse, policy.excuses),
    ]


def _join(order: type[Enum], members: Collection[Enum]) -> str:
    return "; ".join(member.value for member in order if member in members)
