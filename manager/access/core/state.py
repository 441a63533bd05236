"""Read the access policy from the cluster's state."""

from __future__ import annotations

from manager.core.objects.access import ACCESS_SETTINGS_ID
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from skep.api.types.access import AccessPolicy


def get_access_policy(state: View | Transaction) -> AccessPolicy | None:
    """Return the policy; None while access control is off."""
    settings = state.access_settings.get(ACCESS_SETTINGS_ID)
    return None if settings is None else settings.policy
