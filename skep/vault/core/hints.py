"""Add advice to Vault's refusals, which rarely name their cause."""

from __future__ import annotations

from typing import Final

from skep.vault.errors import VaultDenied, VaultNotFound, VaultRefused

UNKNOWN_KEY_HINT: Final = "give Vault the output of `skep identity keys --format pem`"


def is_unknown_key(error: VaultRefused) -> bool:
    """Return whether Vault refused a login because of the token's signature."""
    return "token signature" in error.message


def explain_login_error(error: VaultRefused, auth_path: str) -> VaultRefused:
    """Return the error for a refused login."""
    if is_unknown_key(error):
        return VaultRefused(f"Vault does not trust the cluster's signing key: {UNKNOWN_KEY_HINT}")
    if isinstance(error, VaultDenied | VaultNotFound):
        return VaultRefused(
            f"Vault denied the login at auth/{auth_path}: check that the JWT method is enabled"
        )
    return error


def explain_read_error(error: VaultRefused, path: str, stack: str, role: str) -> VaultRefused:
    """Return the error for a refused read.

    The `vault kv` commands insert `data/` into paths of version 2. Without it, no policy matches.
    """
    if isinstance(error, VaultDenied):
        message = f"Vault denies stack {stack} access to {path}: check the policies of role {role}"
    elif isinstance(error, VaultNotFound):
        message = f"Vault has no value at {path}"
    else:
        return error
    if "/data/" not in path and "creds/" not in path:
        message += f"; with KV version 2, write {path.replace('/', '/data/', 1)}"
    return type(error)(message)
