"""The rules that turn the claims of a CI job's token into a user.

One issuer signs the tokens of all repositories, and a job chooses its own audience. So only a
rule's claims keep strangers out. The names are those of GitHub Actions and GitLab CI.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from skep.api.types.providers import JobRule

REPOSITORY_CLAIMS: Final = ("repository_id", "repository", "project_id", "project_path")
REF_CLAIMS: Final = ("ref", "ref_path", "environment")

_USER: Final = re.compile(r"[a-z0-9][a-z0-9_.-]{0,63}")
_WILDCARD: Final = "*"
_NAMED_REF: Final = re.compile(r"refs/(?:heads|tags)/[^*]")


def find_rule_problem(rule: JobRule) -> str:
    """Return the reason why a rule is invalid or admits too many jobs; "" if there is none."""
    claims = rule.Claims
    if not _USER.fullmatch(rule.User):
        return "user must be a name of lowercase letters, digits, dots, hyphens and underscores"
    for name, value in claims.items():
        if not value or _WILDCARD in value[:-1]:
            return f"the claim {name} needs a value, in which * may only be the last character"
    if all(claims.get(name, _WILDCARD).endswith(_WILDCARD) for name in REPOSITORY_CLAIMS):
        return (
            "it would admit the jobs of other repositories: "
            f"give an exact value to one of the claims {', '.join(REPOSITORY_CLAIMS)}"
        )
    if not _binds_ref(claims):
        return (
            "it would admit the jobs of any branch: name a branch or tag in ref (GitHub) or "
            "ref_path (GitLab), as in refs/heads/main or refs/tags/v*, or name an environment"
        )
    return ""


def find_job_rule(rules: Iterable[JobRule], claims: Mapping[str, object]) -> JobRule | None:
    """Return the first rule that a token's claims satisfy, or None."""
    for rule in rules:
        if all(_matches(claims.get(name), pattern) for name, pattern in rule.Claims.items()):
            return rule
    return None


def _binds_ref(claims: Mapping[str, str]) -> bool:
    if claims.get("environment", _WILDCARD) != _WILDCARD:
        return True
    if any(_NAMED_REF.match(claims.get(name, "")) for name in ("ref", "ref_path")):
        return True
    # GitLab's `ref` is a short name, which a tag and a branch can share.
    ref = claims.get("ref", _WILDCARD)
    is_short_name = ref != _WILDCARD and not "refs/".startswith(ref.removesuffix(_WILDCARD)[:5])
    return is_short_name and claims.get("ref_type") in ("branch", "tag")


def _matches(value: object, pattern: str) -> bool:
    if isinstance(value, int):  # a number or a Boolean, which the policy holds as text
        value = str(value).lower()
    if not isinstance(value, str) or not value:
        return False
    return value.startswith(pattern[:-1]) if pattern.endswith(_WILDCARD) else value == pattern
