"""Let a Vault trust a cluster's identity tokens, as docs/reference/vault.md does."""

from __future__ import annotations

from tests.support.vault_server import VaultServer

STACK = "{{stack}}"
"""In a policy, the stack of the token."""


def trust_cluster(
    vault: VaultServer,
    public_keys: str,
    *,
    sync_policy: str = f'path "secret/data/{STACK}/*" {{ capabilities = ["read"] }}',
    task_policy: str = f'path "database/creds/{STACK}" {{ capabilities = ["read"] }}',
    **role_settings: object,
) -> None:
    """Set up the JWT method with the default roles, or replace their settings.

    public_keys: the output of `skep identity keys --format pem`.
    """
    if "jwt/" not in vault.read("sys/auth"):
        vault.write("sys/auth/jwt", type="jwt")
    end = "-----END PUBLIC KEY-----"
    keys = [key.strip(",\n") + f"\n{end}" for key in public_keys.split(end) if key.strip()]
    vault.write("auth/jwt/config", jwt_validation_pubkeys=keys)
    accessor = vault.read("sys/auth")["jwt/"]["accessor"]
    stack = f"{{{{identity.entity.aliases.{accessor}.metadata.stack}}}}"
    for role, audience, policy in (
        ("skep-sync", "skep-sync", sync_policy),
        ("skep-task", "vault", task_policy),
    ):
        vault.write(f"sys/policies/acl/{role}", policy=policy.replace(STACK, stack))
        vault.write(
            f"auth/jwt/role/{role}",
            **{
                "role_type": "jwt",
                "bound_audiences": [audience],
                "user_claim": "sub",
                "claim_mappings": {"stack": "stack", "service": "service"},
                "token_policies": [role],
                "token_ttl": "1h",
                **role_settings,
            },
        )
