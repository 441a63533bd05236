"""Decide whether the rollback of an unfinished deploy keeps that deploy's new credentials.

They usually go back, since they may be the fault. But a user changes a database's password in the
server before the deploy, and no rollback undoes that. Such a password stays once a job, such as a
migration, has completed with it. Without that evidence, only the user knows the valid password.
A declared database needs none of this, since its restored task sets the former password.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from manager.orchestrator.core.kept_secrets import list_secret_references
from manager.orchestrator.core.kept_variables import list_differing_variables
from manager.secrets.core.revocations import map_plain_values
from manager.secrets.core.variables import join_variable_names
from manager.stacks.core.hotfix import find_in_progress, list_written_services
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.remarks import Remark
from manager.stacks.core.started_jobs import map_job_results
from manager.stacks.credentials.baseline import with_deployed_secrets, with_deployed_variables
from manager.stacks.credentials.decision import Decision, Evidence, decide
from manager.stacks.rules import read_revision_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import ServiceSpec


def record_choice(tx: Transaction, stack: str, restores_secrets: bool | None) -> list[str]:
    """Apply --keep-secrets or --restore-secrets to a running deploy's rollback; return warnings."""
    revision = find_in_progress(tx, stack)
    if revision is None or restores_secrets is None:
        return []
    keeps, has_begun = not restores_secrets, revision.state is DeployState.ROLLING_BACK
    if read_revision_rules(tx, revision).keeps_variables:
        if not keeps and (revision.keeps_credentials or revision.watch):
            return [
                "this rollback keeps the new credentials: repeat the command once it has finished"
            ]
        if keeps and has_begun and revision.keeps_credentials is False:
            return [
                "--keep-secrets comes too late, since the rollback has begun: deploy the new "
                "credentials with --replace --skip-canary"
            ]
        revision = replace(revision, keeps_credentials=keeps)
    if not has_begun:
        tx.stack_revisions.update(with_deployed_secrets(tx, revision) if keeps else revision)
    return []


def iter_abort_hazards(tx: Transaction, revision: StackRevision) -> Iterator[Remark]:
    """Yield a blocking hazard if a rollback cannot know which password a database has."""
    if read_revision_rules(tx, revision).keeps_variables and _decide(tx, revision) is Decision.ASK:
        yield Remark.hazard(
            HazardKind.CREDENTIAL,
            f"stack {revision.stack}",
            "its services return to the former password of "
            f"{', '.join(revision.changed_databases)}, which the database may no longer accept",
            "add --keep-secrets if the database has the new password, or else --restore-secrets",
        ).as_blocking("abort", revision.number)


def choose_credentials(tx: Transaction, revision: StackRevision) -> tuple[StackRevision, list[str]]:
    """Return a failed revision with the credentials that its rollback writes, and notes on them."""
    if not read_revision_rules(tx, revision).keeps_variables:
        return revision, []
    keeps, databases = _decide(tx, revision) is Decision.KEEP, ", ".join(revision.changed_databases)
    revision = replace(revision, keeps_credentials=keeps, changed_databases=[])
    if keeps:
        note = (
            f"the new credentials stay, with the password of {databases}: if they are wrong, run "
            f"`skep stack rollback {revision.stack} --restore-secrets`"
        )
        return _with_new_credentials(tx, revision), [note] if databases else []
    variables = _list_new_variables(tx, revision)
    lost = f"password of {databases}" if databases else join_variable_names(variables)
    note = (
        f"the services have the former {lost}: if that is no longer valid, deploy again with "
        "--keep-secrets"
    )
    return revision, [note] if databases or variables else []


def replaces_credentials(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a service loses a plain credential, or a version of a secret."""
    return bool(_list_credentials(old) - _list_credentials(new))


def _decide(tx: Transaction, revision: StackRevision) -> Decision:
    if not list_written_services(revision):  # its secrets do not exist yet
        return Decision.RESTORE
    evidence, keeps = Evidence.SUSPECT, revision.keeps_credentials
    if revision.changed_databases:
        evidence = Evidence.VALID if _has_proven_password(tx, revision) else Evidence.UNKNOWN
    return decide(evidence, None if keeps is None else not keeps)


def _has_proven_password(tx: Transaction, revision: StackRevision) -> bool:
    """Return whether jobs have run with other credentials than before, and all have completed."""
    before, after = revision.baseline.services, revision.snapshot.services
    results = [
        has_completed
        for name, has_completed in map_job_results(tx, revision).items()
        if name in before.keys() & after.keys()
        and replaces_credentials(before[name].spec, after[name].spec)
    ]
    return bool(results) and all(results)


def _with_new_credentials(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Put the new credentials into the baseline, also for the services of the steps not reached."""
    present = take_snapshot(tx, revision.stack, uses_stable_specs=True).services
    names = revision.baseline.services.keys() - list_written_services(revision)
    unreached = {name: present[name] for name in names & present.keys()}  # a user may have scaled
    baseline = replace(revision.baseline, services=revision.baseline.services | unreached)
    kept = with_deployed_secrets(tx, replace(revision, baseline=baseline))
    kept = with_deployed_variables(tx, kept, revision.snapshot)
    changed = [name for name, saved in unreached.items() if kept.baseline.services[name] != saved]
    return replace(kept, inherited_names=sorted([*revision.inherited_names, *changed]))


def _list_new_variables(tx: Transaction, revision: StackRevision) -> list[str]:
    """Return the plain variables in which a deploy replaces a credential."""
    kept = with_deployed_variables(tx, revision, revision.snapshot).baseline.services
    old = revision.baseline.services
    return sorted({v for n in old for v in list_differing_variables(old[n].spec, kept[n].spec)})


def _list_credentials(spec: ServiceSpec) -> set[bytes | str]:
    """Return a service's plain credentials, and the ids of its secrets."""
    return {*map_plain_values(spec), *(r.SecretID for r in list_secret_references(spec))}
