"""Read the access policy from the cluster's state."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID
from skep.api.types.access import AccessPolicy


def get_access_policy(state: View | Transaction) -> AccessPolicy | None:
    """Return the policy; None while access control is off."""
    settings = state.access_settings.get(ACCESS_SETTINGS_ID)
    return None if settings is None else settings.policy
