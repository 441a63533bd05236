"""The list of a plan's checks. Each reads a `Comparison`, and yields remarks.

A check reports what it has found in this stack, and not what might be. An unchanged stack therefore
has no blocking hazard, unless something is broken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Final, NamedTuple

from manager.stacks.checks import (
    addresses,
    backups,
    checkout,
    credentials,
    databases,
    dependencies,
    downtime,
    hidden_files,
    images,
    jobs,
    mounts,
    notes,
    passwords,
    placement,
    renames,
    same_node,
    writers,
)
from manager.stacks.checks.comparison import Comparison, Operation
from manager.stacks.core.remarks import Remark, list_errors


class _When(Enum):
    """When a check runs. A refused service keeps its old spec or is missing, which misleads."""

    ALWAYS = auto()
    VALID = auto()
    """Nothing above the check has reported an error."""
    CHANGED = auto()
    """As `VALID`, and something changes."""
    REFUSED = auto()


class _Check(NamedTuple):
    run: Callable[[Comparison], Iterable[Remark]]
    operations: Operation
    when: _When


_DEPLOY: Final = Operation.DEPLOY
_REVISION: Final = Operation.DEPLOY | Operation.ROLLBACK
_UNDO: Final = Operation.ROLLBACK | Operation.ABORT
_ALL: Final = _REVISION | Operation.ABORT

# Checks that can refuse come first, and the cheaper cause of an error before its symptom.
CHECKS: Final = (
    _Check(dependencies.check_dependencies, _DEPLOY, _When.VALID),
    _Check(backups.check_settings, _DEPLOY, _When.VALID),
    _Check(same_node.check_same_node, _DEPLOY, _When.VALID),
    _Check(writers.check_writers, _ALL, _When.VALID),
    _Check(placement.check_tasks, _ALL, _When.ALWAYS),
    _Check(renames.explain_taken_addresses, _DEPLOY, _When.REFUSED),
    _Check(credentials.check_variables, _REVISION, _When.ALWAYS),
    _Check(images.check_tags, _DEPLOY, _When.ALWAYS),
    _Check(images.check_logins, _DEPLOY, _When.ALWAYS),
    _Check(images.check_older_nodes, _DEPLOY, _When.ALWAYS),
    _Check(images.check_mounted_images, _DEPLOY, _When.ALWAYS),
    _Check(hidden_files.check_hidden_files, _DEPLOY, _When.ALWAYS),
    _Check(notes.iter_notes, _DEPLOY, _When.ALWAYS),
    _Check(backups.check_dumps, _DEPLOY, _When.VALID),
    _Check(downtime.check_updates, _ALL, _When.ALWAYS),
    _Check(downtime.check_outages, _ALL, _When.ALWAYS),
    _Check(databases.check_paths, _DEPLOY, _When.VALID),
    _Check(databases.check_first_starts, _DEPLOY, _When.ALWAYS),
    _Check(renames.check_new_stack, _DEPLOY, _When.VALID),
    _Check(mounts.check_mounts, _REVISION, _When.CHANGED),
    _Check(databases.check_files_and_accounts, _REVISION, _When.CHANGED),
    _Check(credentials.check_renamed_secrets, _REVISION, _When.CHANGED),
    _Check(databases.check_set_passwords, _REVISION, _When.CHANGED),
    _Check(backups.check_standby_copies, _REVISION, _When.CHANGED),
    _Check(databases.check_storage, _DEPLOY, _When.CHANGED),
    _Check(databases.check_member_storage, _DEPLOY, _When.CHANGED),
    _Check(passwords.check_copies, _REVISION, _When.CHANGED),
    _Check(passwords.check_clients, _DEPLOY, _When.CHANGED),
    _Check(mounts.check_removals, _DEPLOY, _When.CHANGED),
    _Check(renames.check_databases, _DEPLOY, _When.CHANGED),
    _Check(addresses.check_public_addresses, _REVISION, _When.CHANGED),
    _Check(addresses.check_host_names, _DEPLOY, _When.CHANGED),
    _Check(backups.check_deployed_schedules, _DEPLOY, _When.CHANGED),
    _Check(backups.check_restored_schedules, _UNDO, _When.ALWAYS),
    _Check(checkout.check_project, _DEPLOY, _When.CHANGED),
    _Check(checkout.check_commit, _DEPLOY, _When.CHANGED),
    _Check(checkout.check_promoted_builds, _DEPLOY, _When.CHANGED),
    _Check(jobs.check_reruns, _UNDO, _When.ALWAYS),
)


def run_checks(comparison: Comparison, *, has_errors: bool) -> list[Remark]:
    """Return the remarks of the checks that apply. `has_errors`: a write was refused."""
    remarks: list[Remark] = []
    with comparison.tx.savepoint():
        for check in (check for check in CHECKS if comparison.operation in check.operations):
            is_valid = not (has_errors or list_errors(remarks))
            is_due = {
                _When.ALWAYS: True,
                _When.VALID: is_valid,
                _When.CHANGED: is_valid and bool(comparison.changes),
                _When.REFUSED: not is_valid,
            }
            remarks += check.run(comparison) if is_due[check.when] else ()
        comparison.tx.undo()  # no check may write
    return remarks
