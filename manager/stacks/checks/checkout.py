"""Recognize a deploy from another project, from an older checkout, or of another build."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.reporting.finding import join_names
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.history import is_behind, list_deployed_commits, list_known_commits
from manager.stacks.core.origins import find_origin, is_same_folder, is_same_repository
from manager.stacks.core.remarks import Remark
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import DIRTY_SUFFIX, CommitOrder
from skep.process.printable import sanitize_line

_SHORT_LENGTH: Final = 12
_MAX_SETTINGS: Final = 10


def check_project(comparison: Comparison) -> Iterator[Remark]:
    """Yield a blocking hazard if another project has deployed the stack.

    Another repository is another project. Another folder may be a second checkout, so it counts
    only if the stack is merely named after it, or if the stack has none of its services.
    """
    stack, project = comparison.stack, comparison.request.Project
    own, stored = project.Origin if project else None, find_origin(comparison.tx, stack)
    if own is None or stored is None or not comparison.before:
        return
    is_doubtful = own.IsNamedAfterFolder or {*comparison.before}.isdisjoint(
        comparison.declared_names
    )
    if is_same_repository(own, stored) is False:
        kind, places = "repository", stored.Remotes or stored.Folders
    elif is_doubtful and not is_same_folder(own, stored):
        kind, places = "folder", stored.Folders
    else:
        return
    hazard = Remark.hazard(
        HazardKind.FILE,
        f"stack {stack}",
        sanitize_line(f"another project has deployed it, from the {kind} {join_names(places[:1])}"),
        "give this project a stack of its own, with a top-level `name` or --stack",
    )
    yield hazard.as_gated(
        comparison.rules.stops_other_projects, "project", *own.Commits, *own.Remotes
    )


def check_commit(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard if a request lacks the deployed commit. An older commit blocks the deploy."""
    tx, stack, request = comparison.tx, comparison.stack, comparison.request
    commit = (request.Commit or request.CheckoutCommit).removesuffix(DIRTY_SUFFIX)
    deployed, known = list_deployed_commits(tx, stack), list_known_commits(tx, stack)
    is_diverged = bool(deployed) and request.CommitOrders.get(deployed[-1]) == CommitOrder.DIVERGED
    if is_behind(request, deployed):
        relation, other, blocks = "is older than", deployed[-1], True
    elif is_diverged and request.PromotedFrom:
        # A promotion often runs unattended, and would take back a hotfix that was never merged.
        relation, other, blocks = "does not include", deployed[-1], True
    elif is_behind(request, known):
        relation, other = "is older than", known[-1]
        blocks = comparison.rules.counts_unchanged_commits
    elif is_diverged:
        relation, other, blocks = "does not include", deployed[-1], False
    else:
        return
    hazard = Remark.hazard(
        HazardKind.FILE,
        f"stack {stack}",
        f"the checkout's commit {commit[:_SHORT_LENGTH]} {relation} the deployed commit "
        f"{other[:_SHORT_LENGTH]}, whose changes this deploy would revert",
        "update the checkout. To return to an earlier release, use `skep stack rollback "
        f"{stack}`, which runs no old migration",
    )
    yield hazard.as_gated(blocks, commit, other)


def check_promoted_builds(comparison: Comparison) -> Iterator[Remark]:
    """Yield a blocking hazard for each promoted image that the file would build differently."""
    differences = comparison.request.BuildDifferences
    for name in (name for name in comparison.declared_names if name in differences):
        if settings := differences[name]:
            message = (
                f"its image was built with other settings: {join_names(settings, _MAX_SETTINGS)}"
            )
            remedy = "give both environments the same `build`, or deploy without --from"
        else:
            message = "the settings with which its image was built are unknown"
            remedy = "deploy the source again with --no-cache, which records them"
        hazard = Remark.hazard(HazardKind.FILE, f"service {name}", sanitize_line(message), remedy)
        yield hazard.as_gated(comparison.rules.stops_other_builds, "build", *settings)
