"""Stack history: look up, add, annotate and trim revisions, and choose rollback targets."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import reduce
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.kept_variables import merge_former_credentials
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.members import with_network_names
from manager.stacks.core.shown_notes import list_shown_digests
from manager.stacks.rules import StackRules, read_revision_rules, read_rules
from manager.state.core.query import Rows, View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.secret_versions import T, get_original_name, list_older_versions
from manager.state.queries.stacks import (
    find_deployed,
    find_latest,
    get_defaults,
    list_deployed,
    list_revisions,
    list_services,
)
from manager.upgrades.core.features import REVISION_NOTES
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stacks import (
    DIRTY_SUFFIX,
    MAX_COMMIT_LENGTH,
    MAX_MESSAGE_LENGTH,
    CommitOrder,
    DeployState,
    FieldChange,
    StackChange,
    StackDeployRequest,
    StackDeployResponse,
    StackProject,
    StackRollbackRequest,
    StackSettings,
)

KEPT_REVISIONS: Final = 10
"""Number of revisions to keep per stack, applied separately to deployed and other revisions."""

_MAX_SOURCE_LENGTH: Final = 300
_MAX_IMAGE_COMMITS: Final = 20
_MESSAGE_IGNORED_WARNING: Final = "there is no new revision, so the message is not recorded"


def get_settings(view: View | Transaction, stack: str) -> StackSettings:
    """Return the settings that a client needs in order to load a stack's Compose files."""
    latest = find_latest(view, stack)
    return StackSettings(
        Defaults=get_defaults(view, stack),
        DeployedCommit=next(reversed(list_deployed_commits(view, stack)), ""),
        LatestCommit=next(reversed(list_known_commits(view, stack)), ""),
        IsNew=latest is None and not list_services(view, stack),
        Project=(latest and latest.project) or StackProject(),
        Environment=None if latest is None else latest.environment,
    )


def list_deployed_commits(view: View | Transaction, stack: str) -> list[str]:
    """Return the commits of a stack's deployed revisions, oldest first."""
    return [r.commit.removesuffix(DIRTY_SUFFIX) for r in list_deployed(view, stack) if r.commit]


def list_known_commits(view: View | Transaction, stack: str) -> list[str]:
    """As `list_deployed_commits`, but with the commits whose deploys have changed nothing."""
    commits = []
    for revision in list_deployed(view, stack):
        is_listed = revision.commit in ("", *revision.image_commits)
        commits += (
            revision.image_commits if is_listed else [revision.commit, *revision.image_commits]
        )
    return [commit.removesuffix(DIRTY_SUFFIX) for commit in commits]


def is_behind(request: StackDeployRequest, commits: Sequence[str]) -> bool:
    """Return whether a request's commit is older than the last of some deployed commits.

    Their order decides if Git could not compare, as in a clone that has not fetched the last.
    """
    commit = (request.Commit or request.CheckoutCommit).removesuffix(DIRTY_SUFFIX)
    if not commit or not commits or commit == commits[-1]:
        return False
    order = request.CommitOrders.get(commits[-1])
    is_earlier = commit in commits[: commits.index(commits[-1])]
    return order == CommitOrder.BEHIND or (is_earlier and order != CommitOrder.AHEAD)


def find_matching_revision(
    view: View | Transaction, stack: str, current: StackSnapshot
) -> StackRevision | None:
    """Return the last deployed revision, or None if the stack has since drifted from it.

    Scaling, secret rotations and label changes do not count as drift.
    """
    deployed = find_deployed(view, stack)
    saved = deployed.snapshot.services if deployed else {}
    if not saved or saved.keys() != current.services.keys():
        return None
    is_same = all(is_same_release(saved[name].spec, current.services[name].spec) for name in saved)
    return deployed if is_same else None


def find_origin_revision(view: View, stack: str, service: Service) -> StackRevision | None:
    """Return the revision that introduced a service's current task spec, if any."""
    spec, origin = with_network_names(view, service.spec), None
    for revision in reversed(list_revisions(view, stack)):
        saved = revision.snapshot.services.get(spec.Name)
        if saved is not None and is_same_release(saved.spec, spec):
            origin = revision
        elif revision.state is DeployState.DEPLOYED:
            break
    return origin


def add_revision(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Store a revision under its stack's next number."""
    latest = find_latest(tx, revision.stack)
    number = 1 if latest is None else latest.number + 1
    shown_notes = list_shown_digests(tx, revision.stack)
    return tx.stack_revisions.create(
        replace(revision, id=f"{revision.stack}.{number}", number=number, shown_notes=shown_notes)
    )


def trim_history(tx: Transaction, stack: str) -> None:
    """Delete the oldest revisions. Failed deploys never evict a possible rollback target."""
    revisions = list_revisions(tx, stack)
    deployed = [revision for revision in revisions if revision.state is DeployState.DEPLOYED]
    others = [revision for revision in revisions if revision.state is not DeployState.DEPLOYED]
    for revision in (*deployed[:-KEPT_REVISIONS], *others[:-KEPT_REVISIONS]):
        tx.stack_revisions.remove(revision.id)
    if len(deployed) > KEPT_REVISIONS and read_rules(tx, stack).stores_former_credentials:
        oldest = deployed[-KEPT_REVISIONS]
        merged = reduce(merge_former_credentials, deployed[:-KEPT_REVISIONS], oldest)
        if merged != oldest:
            tx.stack_revisions.update(merged)


def list_predecessors(deployed: Sequence[StackRevision], rules: StackRules) -> list[StackRevision]:
    """Return the revisions that precede the currently deployed revision, oldest first.

    A rollback counts as the revision that it restored, so a second rollback goes further back.
    With the 0.3.0 defaults, a second rollback undoes the first, as scripts for 0.3.0 expect.
    """
    number = deployed[-1].number
    if rules.rolls_back_further:
        for revision in reversed(deployed):
            if revision.number == number and revision.restored_number:
                number = revision.restored_number
    return [revision for revision in deployed if revision.number < number]


def iter_removals(tx: Transaction, revision: StackRevision) -> Iterator[tuple[str, StackChange]]:
    """Yield the id and the removal of each object that a deploy created."""
    for id_ in revision.created_ids:
        if (service := tx.services.get(id_)) and not service.is_removed:
            yield id_, StackChange(Kind="service", Name=service.spec.Name, Action="remove")
        elif network := tx.networks.get(id_):
            yield id_, StackChange(Kind="network", Name=network.spec.Name, Action="remove")
        elif (secret := tx.secrets.get(id_)) and _is_only_version(tx.secrets, secret):
            yield id_, StackChange(Kind="secret", Name=secret.spec.Name, Action="remove")
        elif (config := tx.configs.get(id_)) and _is_only_version(tx.configs, config):
            yield id_, StackChange(Kind="config", Name=config.spec.Name, Action="remove")


def _is_only_version(rows: Rows[T], version: T) -> bool:
    return not list_older_versions(rows, get_original_name(version))


def reword_for_rollback(changes: Sequence[StackChange], rules: StackRules) -> list[StackChange]:
    """Reword a rollback's changes, so that earlier content is not called "new content"."""

    def reword(field: FieldChange) -> FieldChange:
        is_content = (field.Old, field.New) == ("(old content)", "(new content)")
        placeholders = ("(present content)", "(content of that revision)")
        return FieldChange(field.Path, *placeholders) if is_content else field

    if not rules.has_careful_plans:  # scripts may depend on the old wording
        return [*changes]
    return [replace(change, Fields=[*map(reword, change.Fields)]) for change in changes]


def check_notes(message: str, *commits: str) -> None:
    """Reject an overlong message or a malformed commit id. Errors: InvalidArgument."""
    if len(message) > MAX_MESSAGE_LENGTH:
        raise InvalidArgument(
            f"the message has {len(message)} characters: the limit is {MAX_MESSAGE_LENGTH}"
        )
    if any(len(c) > MAX_COMMIT_LENGTH or " " in c or not c.isprintable() for c in commits):
        raise InvalidArgument(
            f"invalid commit: use one word of at most {MAX_COMMIT_LENGTH} printable characters"
        )


def check_source(source: str) -> None:
    """Reject a promotion's source that does not fit the history. Errors: InvalidArgument."""
    if len(source) > _MAX_SOURCE_LENGTH or not source.isprintable():
        raise InvalidArgument(f"PromotedFrom has at most {_MAX_SOURCE_LENGTH} printable characters")


def record_notes(
    tx: Transaction,
    stack: str,
    response: StackDeployResponse,
    request: StackDeployRequest | StackRollbackRequest,
) -> StackDeployResponse:
    """Store a request's message and commit on its new revision. Errors: FeatureUnavailable."""
    message = request.Message
    commit = request.Commit if isinstance(request, StackDeployRequest) else ""
    if message or commit:
        read_rules(tx, stack).require(REVISION_NOTES)
    if isinstance(request, StackDeployRequest) and not (request.KeepsImages or response.IsAborted):
        _record_image_commit(tx, stack, request)
    if response.IsUnchanged or response.IsAborted:
        warnings = [_MESSAGE_IGNORED_WARNING] if message else []
        return replace(response, Warnings=[*response.Warnings, *warnings])
    *earlier, revision = list_revisions(tx, stack)
    if isinstance(request, StackRollbackRequest):
        if origin := next((r for r in earlier if r.number == revision.restored_number), None):
            commit, revision = origin.commit, replace(revision, image_commits=origin.image_commits)
    elif not commit and read_revision_rules(tx, revision).records_checkout_commits:
        # A commit adds columns to the history, which scripts written for 0.3.0 do not expect.
        commit = request.CheckoutCommit
    if isinstance(request, StackDeployRequest) and request.PromotedFrom:
        revision = replace(revision, summary=f"promoted {request.PromotedFrom}: {revision.summary}")
    tx.stack_revisions.update(replace(revision, message=message, commit=commit))
    return response


def _record_image_commit(tx: Transaction, stack: str, request: StackDeployRequest) -> None:
    """Note that the newest revision has a commit's images, even if its deploy changed nothing."""
    latest, commit = find_latest(tx, stack), request.Commit or request.CheckoutCommit
    if not (commit and latest and read_rules(tx, stack).stores_image_commits):
        return
    commits = [other for other in latest.image_commits if other != commit]
    # The newest commit stays the last, even after a late job.
    is_late = is_behind(request, [c.removesuffix(DIRTY_SUFFIX) for c in latest.image_commits])
    commits.insert(len(commits) - is_late, commit)
    if commits != latest.image_commits:
        tx.stack_revisions.update(replace(latest, image_commits=commits[-_MAX_IMAGE_COMMITS:]))
