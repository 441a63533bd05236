"""Read the workflows of examples/ci, and select the jobs that their CI system would start.

This models only the syntax that the two files use, and fails on other expressions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatch
from string import Template

import yaml

from tests.fakes.id_tokens import build_github_claims, build_gitlab_claims
from tests.manual.pages import ROOT

EXAMPLES = ROOT / "examples/ci"
PROJECT_ID = "4711"
COMMENT_TOKEN = "token-for-comments"
_REPOSITORY = "example/shop"


@dataclass(frozen=True)
class Event:
    """A `push` to a branch, a `tag`, or a pull request's action, by GitHub's name."""

    kind: str
    ref: str
    number: int = 0
    is_fork: bool = False


@dataclass(frozen=True)
class Job:
    """A job that an event starts.

    final_commands:  run even after a failure.
    depth:           of the checkout: 0 for the whole history, None for no checkout.
    group:           jobs of one group take turns.
    claims:          of its ID token.
    audience:        of the token that GitLab puts into SKEP_ID_TOKEN.
    """

    name: str
    commands: list[str]
    final_commands: list[str]
    variables: dict[str, str]
    depth: int | None
    group: str
    claims: dict
    audience: str = ""


def list_jobs(site: str, event: Event) -> list[Job]:
    """Return the jobs of an event on `github` or `gitlab`."""
    workflow = yaml.safe_load((EXAMPLES / f"{site}.yaml").read_text())
    return [*{"github": _iter_github_jobs, "gitlab": _iter_gitlab_jobs}[site](workflow, event)]


def _is_true(condition: str, values: Mapping[str, str]) -> bool:
    def compare(left: str, operator: str, right: str) -> bool:
        actual, other = values[left], right[1:-1] if right[0] in "'\"/" else values[right]
        if operator == "=~":
            return re.search(other, actual) is not None
        return {"==": actual == other, "!=": actual != other}[operator]

    return all(compare(*term.split()) for term in condition.replace("$", "").split("&&"))


def _iter_github_jobs(workflow: dict, event: Event) -> Iterator[Job]:
    triggers, is_tag = workflow[True], event.kind == "tag"  # YAML 1.1 reads `on` as true
    if event.number:
        is_triggered = event.kind in triggers["pull_request"]["types"]
        # The job that follows a merge has the ref of the base branch.
        ref = "refs/heads/main" if event.kind == "closed" else f"refs/pull/{event.number}/merge"
    else:
        patterns = triggers["push"]["tags" if is_tag else "branches"]
        is_triggered = any(fnmatch(event.ref, pattern) for pattern in patterns)
        ref = f"refs/{'tags' if is_tag else 'heads'}/{event.ref}"
    claims = build_github_claims(_REPOSITORY, PROJECT_ID, ref) | {
        "event_name": "pull_request" if event.number else "push",
        "ref_protected": str(is_tag or ref == "refs/heads/main").lower(),
    }
    context = {
        "github.event_name": claims["event_name"],
        "github.event.action": event.kind,
        "github.event.pull_request.number": str(event.number or ""),
        "github.event.pull_request.head.repo.full_name": "a/b" if event.is_fork else _REPOSITORY,
        "github.event.pull_request.user.login": "alice",
        "github.ref_type": claims["ref_type"],
        "github.repository": _REPOSITORY,
        "github.token": COMMENT_TOKEN,
    }

    def expand(text: str) -> str:
        return re.sub(r"\$\{\{ (.*?) }}", lambda match: context[match[1]], text)

    for name, job in workflow["jobs"].items():
        if not is_triggered or not _is_true(job["if"], context):
            continue
        assert job["permissions"]["id-token"] == "write"
        steps = job["steps"]
        variables = workflow["env"] | {k: v for s in steps for k, v in s.get("env", {}).items()}
        variables |= {"GITHUB_REPOSITORY": _REPOSITORY, "GITHUB_REF_NAME": ref.split("/", 2)[2]}
        checkouts = (s["with"] for s in steps if s.get("uses", "").startswith("actions/checkout@"))
        yield Job(
            name,
            commands=[step["run"] for step in steps if "run" in step and "if" not in step],
            final_commands=[s["run"] for s in steps if s.get("if", "").startswith("always()")],
            variables={key: expand(value) for key, value in variables.items()},
            depth=next((options.get("fetch-depth", 1) for options in checkouts), None),
            group=expand(job["concurrency"]),
            claims=claims | {"environment": job["environment"]},
        )


def _iter_gitlab_jobs(workflow: dict, event: Event) -> Iterator[Job]:
    is_tag, source_id = event.kind == "tag", "1" if event.is_fork else PROJECT_ID
    claims = build_gitlab_claims(source_id, event.ref, "tag" if is_tag else "branch") | {
        "pipeline_source": "merge_request_event" if event.number else "push",
        "ref_protected": str(is_tag or event.ref == "main").lower(),
    }
    predefined = {
        "GITLAB_CI": "true",
        "CI_JOB_ID": "1",
        "CI_PROJECT_ID": PROJECT_ID,
        "CI_PIPELINE_SOURCE": claims["pipeline_source"],
        "CI_COMMIT_BRANCH": event.ref if event.kind == "push" else "",
        "CI_COMMIT_TAG": event.ref if is_tag else "",
        "CI_MERGE_REQUEST_IID": str(event.number or ""),
        "CI_MERGE_REQUEST_PROJECT_ID": PROJECT_ID if event.number else "",
        "CI_MERGE_REQUEST_SOURCE_PROJECT_ID": source_id if event.number else "",
        "COMMENT_TOKEN": COMMENT_TOKEN,
    }
    jobs = {name: job for name, job in workflow.items() if "script" in job}
    stop_jobs = {job["environment"].get("on_stop") for job in jobs.values()}
    for name, job in jobs.items():
        [rule] = job["rules"]
        is_started = name in stop_jobs if event.kind == "closed" else rule.get("when") != "manual"
        if not is_started or not _is_true(rule["if"], predefined):
            continue
        variables = predefined | workflow["variables"] | job.get("variables", {})
        has_checkout = variables.get("GIT_STRATEGY") != "none"
        environment = Template(job["environment"]["name"]).substitute(variables)
        yield Job(
            name,
            commands=job["before_script"] + job["script"],
            final_commands=job.get("after_script", []),
            variables=variables,
            depth=int(variables.get("GIT_DEPTH", 20)) if has_checkout else None,
            group=Template(job["resource_group"]).substitute(variables),
            claims=claims | {"environment": environment},
            audience=job["id_tokens"]["SKEP_ID_TOKEN"]["aud"],
        )
