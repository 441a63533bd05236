"""Verify a user's credentials with a registry (`docker login`)."""

from __future__ import annotations

from engine.images.env import ImagesEnv
from skep.api.references import parse_normalized
from skep.api.types.registry import AuthConfig, AuthResponse
from skep.registry.core.auth import expand_auth_field, registry_domain


async def login(env: ImagesEnv, auth: AuthConfig) -> AuthResponse:
    """Log in to the registry, and return its identity token, if any. Nothing is stored.

    Errors:  LoginFailed (401), Internal (registry unreachable).
    """
    await env.check_registry(parse_normalized(f"{registry_domain(auth.serveraddress)}/x").domain)
    return AuthResponse("Login Succeeded", await env.registry.login(expand_auth_field(auth)))
