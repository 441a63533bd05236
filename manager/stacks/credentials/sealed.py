"""Stop a deploy whose sealed file brings back a replaced credential.

Git has the history of that file, so any other earlier content is deployed like code.
"""

from __future__ import annotations

from manager.secrets.core.revocations import reject_revoked_data
from manager.secrets.core.variables import join_variable_names, list_changed_variables
from manager.secrets.core.versions import find_superseded_version, list_reverted_variables
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.hotfix import is_replaced_by_active_deploy
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.decision import Decision, Evidence, decide
from manager.stacks.credentials.secrets import SEALED_REMEDY, has_rotation_failed, is_env_file
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import is_older_version, list_versions
from skep.api.errors import Conflict
from skep.api.labels.table.secrets import SEALED, SealedForm
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.sealed_secrets import WHOLE_FILE
from skep.api.types.secrets import SecretSpec


def review_sealed_file(changeset: Changeset, spec: SecretSpec) -> None:
    """Add a hazard if a sealed file has a replaced credential, also for a pruned secret.

    Errors:  Conflict in its place, with older defaults or with --keep-secrets.
    """
    versions = list_versions(changeset.tx.secrets, spec.Name) if SEALED.is_set(spec.Labels) else []
    if not versions or not changeset.owns(versions[-1].spec.Labels):
        return
    if not (names := _list_replaced_credentials(changeset, versions, spec)):
        return
    reject_revoked_data(changeset.tx, changeset.stack, spec.Data)  # no flag brings it back
    may_ask = changeset.rules.applies_sealed_files
    evidence = Evidence.UNKNOWN if may_ask else Evidence.VALID
    decision = decide(evidence, changeset.restores_secrets, can_keep=False)
    variables = "" if WHOLE_FILE in names else f" ({join_variable_names(names)})"
    message = f"its file has a replaced credential{variables}, which may be invalid or leaked"
    remedy = f"{SEALED_REMEDY}. If the earlier value is right, add --restore-secrets"
    if decision is Decision.REFUSE:
        raise Conflict(f"{message}: {remedy}")
    subject = f"secret {spec.Name}"
    if decision is Decision.ASK:
        hazard = Remark.hazard(HazardKind.CREDENTIAL, subject, message, remedy)
        changeset.remarks.append(hazard.as_blocking("replaced", versions[-1].id, variables))
    elif may_ask:
        remedy = f"to keep the present value, {SEALED_REMEDY}"
        changeset.remarks.append(Remark.hazard(HazardKind.CREDENTIAL, subject, message, remedy))


def _list_replaced_credentials(
    changeset: Changeset, versions: list[Secret], spec: SecretSpec
) -> list[str]:
    """Return the variables whose credential returns, or `WHOLE_FILE` for a single value."""
    tx, last, data = changeset.tx, versions[-1], spec.Data
    if data == last.spec.Data:
        return []
    has_variables = SEALED.find(spec.Labels) is SealedForm.VARIABLES or is_env_file(tx, last)
    names = []
    if not has_variables and find_superseded_version(tx.secrets, last, data):
        names = [WHOLE_FILE]
    elif has_variables or is_older_version(last):  # no service shows a pruned secret's form
        names = list_reverted_variables(tx.secrets, last, data)
    for earlier in (version.spec.Data for version in versions[:-1]):
        if names and _is_still_valid(changeset, last, earlier):
            changed = (
                [] if earlier == data else [WHOLE_FILE, *list_changed_variables(earlier, data)]
            )
            names = [name for name in names if name in changed]
    return names


def _is_still_valid(changeset: Changeset, last: Secret, data: bytes) -> bool:
    """Return whether the replacement of a value has failed, or has not ended."""
    return has_rotation_failed(changeset, last, data) or is_replaced_by_active_deploy(
        changeset.tx, changeset.stack, last, data
    )
