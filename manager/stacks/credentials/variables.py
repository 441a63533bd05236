"""Keep the present credentials in plain variables, or stop a deploy that brings back old ones."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from manager.orchestrator.core.kept_secrets import list_secret_references
from manager.orchestrator.core.kept_variables import (
    CredentialHistory,
    list_differing_variables,
    map_settled_specs,
    map_variables,
)
from manager.secrets.core.variables import join_variable_names, parse_or_empty
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.decision import Decision, Evidence, decide
from manager.stacks.rules import read_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.stacks import list_revisions
from skep.api.credential_values import list_credentials
from skep.api.labels.secret_variables import parse_variables
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import ServiceSpec


def review_variables(changeset: Changeset, specs: list[ServiceSpec]) -> list[ServiceSpec]:
    """Add a hazard for each replaced credential in a file; with --keep-secrets, correct it."""
    present = map_settled_specs(changeset.tx, changeset.stack)
    if changeset.replaced is not None:  # its new values may be the reason for the hotfix
        present |= {name: s.spec for name, s in changeset.replaced.baseline.services.items()}
    history = CredentialHistory(changeset.tx, changeset.stack, present)
    return _review(changeset, history, specs, Evidence.UNKNOWN)


def keep_variables(changeset: Changeset, snapshot: StackSnapshot) -> StackSnapshot:
    """Return a rollback's target with the present credentials, unless it should restore them."""
    tx, stack = changeset.tx, changeset.stack
    history = CredentialHistory(tx, stack, map_settled_specs(tx, stack))
    specs = _review(
        changeset, history, [s.spec for s in snapshot.services.values()], Evidence.VALID
    )
    services = {spec.Name: replace(snapshot.services[spec.Name], spec=spec) for spec in specs}
    return replace(snapshot, services=services)


def find_same_code(tx: Transaction, stack: str, current: StackSnapshot) -> StackRevision | None:
    """Return the last deployed revision, if the stack differs from it only in credentials."""
    deployed = [r for r in list_revisions(tx, stack) if r.state is DeployState.DEPLOYED]
    if not deployed or not read_rules(tx, stack).keeps_variables:
        return None
    saved, present = (
        deployed[-1].snapshot.services,
        {n: s.spec for n, s in current.services.items()},
    )
    history = CredentialHistory(tx, stack, present)
    is_same = saved.keys() == present.keys() and all(
        is_same_release(history.keep(saved[name].spec), present[name]) for name in saved
    )
    return deployed[-1] if is_same else None


def _review(
    changeset: Changeset,
    history: CredentialHistory,
    specs: list[ServiceSpec],
    evidence: Evidence,
) -> list[ServiceSpec]:
    """Return the specs to write, and add their hazards."""
    if not changeset.rules.keeps_secrets:
        return specs
    may_keep, decision = (
        changeset.rules.keeps_variables,
        decide(evidence, changeset.restores_secrets),
    )
    restores = decision is Decision.RESTORE
    if may_keep and decision is Decision.KEEP:
        specs = [_keep(changeset, history, spec) for spec in specs]
    replaced = [(s.Name, name) for s in specs for name in history.find_replacements(s)]
    moved = [(s.Name, n) for s in specs for n in _iter_moved_to_secrets(changeset.tx, history, s)]
    if returning := sorted({*replaced, *moved}):
        remedy = "put the present values into `.env` or the stack file, and deploy"
        if may_keep and not restores:
            remedy += ", or add --keep-secrets" if replaced else ""
            remedy += ". If the earlier values are right, add --restore-secrets"
        services, names = (sorted(set(column)) for column in zip(*returning, strict=True))
        hazard = Remark.hazard(
            HazardKind.CREDENTIAL,
            f"service {services[0]}" if len(services) == 1 else f"stack {changeset.stack}",
            f"a replaced credential is restored in {join_variable_names(names)}: it may "
            "no longer be valid, or may have leaked",
            remedy,
        ).with_returning(returning)
        changeset.remarks.append(hazard if restores else hazard.as_blocking("replaced", *returning))
    return specs


def _keep(changeset: Changeset, history: CredentialHistory, spec: ServiceSpec) -> ServiceSpec:
    if (kept := history.keep(spec)) != spec:
        subject = join_variable_names(list_differing_variables(spec, kept)) or "its command"
        hazard = Remark.hazard(
            HazardKind.CREDENTIAL,
            f"service {spec.Name}",
            f"it keeps the present credentials in {subject}, not the replaced ones",
            "if the replaced values are right, use --restore-secrets",
        )
        changeset.remarks.append(hazard)
    return kept


def _iter_moved_to_secrets(
    tx: Transaction, history: CredentialHistory, spec: ServiceSpec
) -> Iterator[str]:
    """Yield the variables whose credential a secret has replaced. No spec may get its value."""
    present = history.present.get(spec.Name)
    variables, present_variables = map_variables(spec), map_variables(present)
    if present is None or not (added := variables.keys() - present_variables.keys()):
        return
    secrets = (tx.secrets.get(reference.SecretID) for reference in list_secret_references(present))
    contents = [secret.spec.Data for secret in secrets if secret]
    files = [*map(parse_or_empty, contents)]
    contents += [value.encode() for file in files for value in file.values()]
    supplied = {*parse_variables(present.Labels), *(name for file in files for name in file)}
    supplied.update(name.removesuffix("_FILE") for name in present_variables if contents)
    for name in added & supplied:
        if any(
            history.list_origins(credential) and not any(credential.encode() in c for c in contents)
            for credential in list_credentials(name, variables[name])
        ):
            yield name
