"""The rules for CI jobs: which are too wide, and which jobs they admit."""

from __future__ import annotations

import pytest

from manager.access.oidc.core.providers import find_job_rule, find_rule_problem
from skep.api.types.auth.providers import JobRule
from tests.fakes.id_tokens import build_github_claims, build_gitlab_claims

REPOSITORY = {"repository_id": "123456"}
PROJECT = {"project_id": "4711"}
MAIN = {"ref": "refs/heads/main"}


@pytest.mark.parametrize(
    ("claims", "problem"),
    [
        ({}, "other repositories"),
        ({"aud": "skep"}, "other repositories"),
        (MAIN, "other repositories"),
        ({"repository_owner": "example", **MAIN}, "other repositories"),
        ({"repository": "example/*", **MAIN}, "other repositories"),
        ({"repository": "*/shop", **MAIN}, "last character"),
        ({"repository": "", **MAIN}, "needs a value"),
        (REPOSITORY, "any branch"),
        ({**REPOSITORY, "environment": "*"}, "any branch"),
        ({**PROJECT, "ref": "main"}, "any branch"),
        ({**PROJECT, "ref_protected": "true"}, "any branch"),
        *(
            ({**REPOSITORY, "ref": ref, "ref_type": "branch"}, "any branch")
            for ref in ("*", "r*", "refs/*", "refs/heads*", "refs/heads/*", "refs/pull/1/merge")
        ),
    ],
)
def test_rule_must_bind_a_repository_and_a_ref(claims: dict, problem: str) -> None:
    assert problem in find_rule_problem(JobRule(User="shop", Claims=claims))


@pytest.mark.parametrize(
    ("claims", "admitted", "refused"),
    [
        (
            {**REPOSITORY, **MAIN},
            build_github_claims(),
            build_github_claims(repository_id="1234567"),
        ),
        (
            {**REPOSITORY, **MAIN},
            build_github_claims(),
            build_github_claims(ref="refs/heads/main2"),
        ),
        (
            {"repository": "example/shop", "ref": "refs/tags/v*"},
            build_github_claims(ref="refs/tags/v1.2"),
            build_github_claims(ref="refs/heads/v1.2"),
        ),
        (
            {**REPOSITORY, "environment": "production"},
            build_github_claims() | {"environment": "production"},
            build_github_claims(),
        ),
        (
            {**PROJECT, "ref_path": "refs/heads/main", "ref_protected": "true", "runner_id": "1"},
            build_gitlab_claims(),
            build_gitlab_claims() | {"ref_protected": "false"},
        ),
        (
            {**PROJECT, "ref": "main", "ref_type": "branch"},
            build_gitlab_claims(),
            build_gitlab_claims(kind="tag"),
        ),
    ],
)
def test_rule_admits_only_jobs_with_all_its_claims(claims: dict, admitted: dict, refused: dict):
    rule = JobRule(User="shop", Claims=claims)

    assert find_rule_problem(rule) == ""
    assert find_job_rule([rule], admitted) is rule
    assert find_job_rule([rule], refused) is None
