"""The reasons why synced secrets do not follow Vault."""

from __future__ import annotations

from manager.state.objects.meta import StoredObject


class SyncProblem(StoredObject, frozen=True, kw_only=True):
    """A problem of one secret or, without a secret's name, of all. It is removed when it ends.

    is_rollback: nothing has failed, but a user has rolled back the value that Vault still has.
    """

    reason: str = ""
    secret_id: str = ""
    secret_name: str = ""
    stack: str = ""
    is_rollback: bool = False
