"""The files of examples/ci, without a cluster. test_branch_to_production.py runs their jobs."""

import subprocess
import sys

import pytest

from manager.access.oidc.core.providers import find_job_rule, validate_provider
from skep.api.types.auth.access import AccessPolicy
from skep.client.policy_file import read_policy_file
from tests.manual.comment_api import serve_comments
from tests.manual.workflows import EXAMPLES, PROJECT_ID, Event, list_jobs

pytestmark = pytest.mark.parametrize("site", ["github", "gitlab"])

OPENED, CLOSED = Event("opened", "fix", 12), Event("closed", "fix", 12)
MERGED, TAGGED = Event("push", "main"), Event("tag", "v2")


@pytest.fixture
def find_user(site, tmp_path):
    path = tmp_path / "access.yaml"
    path.write_text((EXAMPLES / path.name).read_text().replace("YOUR_ID", PROJECT_ID))
    [provider] = (p for p in read_policy_file(str(path), AccessPolicy).Providers if p.Name == site)
    validate_provider(provider)
    return lambda claims: (rule := find_job_rule(provider.Rules, claims)) and rule.User


@pytest.mark.parametrize(
    ("event", "name", "user", "group"),
    [
        (OPENED, "preview", "previews", "preview-12"),
        (Event("synchronize", "v2", 13), "preview", "previews", "preview-13"),
        (CLOSED, "remove-preview", "previews", "preview-12"),
        (MERGED, "staging", "staging", "staging"),
        (TAGGED, "production", "production", "production"),
    ],
)
def test_event_starts_one_job_with_its_user_and_group(site, find_user, event, name, user, group):
    [job] = list_jobs(site, event)

    assert (job.name, find_user(job.claims), job.group) == (name, user, group)
    assert "${{" not in "".join(job.commands + job.final_commands)


@pytest.mark.parametrize(
    "event",
    [
        Event("opened", "main", 12, is_fork=True),
        Event("closed", "main", 12, is_fork=True),
        Event("push", "v2"),
        Event("tag", "main"),
    ],
)
def test_forks_and_other_refs_start_no_job(site, event):
    assert list_jobs(site, event) == []


@pytest.mark.parametrize(
    ("event", "claims"),
    [
        (OPENED, {"environment": "production"}),
        (CLOSED, {"environment": "staging"}),
        (OPENED, {"repository_id": "1", "project_id": "1"}),
        (OPENED, {"event_name": "pull_request_target", "pipeline_source": "trigger"}),
        (MERGED, {"ref_protected": "false"}),
        (TAGGED, {"ref_protected": "false"}),
        (TAGGED, {"ref": "refs/heads/v2", "ref_path": "refs/heads/v2"}),
    ],
)
def test_policy_refuses_a_rewritten_workflow_and_an_unprotected_ref(site, find_user, event, claims):
    [job] = list_jobs(site, event)

    assert find_user(job.claims | claims) is None


def post(site, api, text, **variables):
    [job] = list_jobs(site, OPENED)
    command = [sys.executable, EXAMPLES / "comment.py", "12", "/dev/stdin"]
    env = job.variables | api.variables | variables
    result = subprocess.run(
        command, input=text, env=env, capture_output=True, text=True, check=False
    )
    return result.returncode, result.stderr


def test_second_run_updates_its_own_comment_on_a_later_page(site):
    marker = "<!-- skep preview -->"
    with serve_comments() as api:
        api.add("of another workflow")
        for _ in range(100):
            api.add(marker, {"id": 2, "login": "bob"})

        assert [post(site, api, text) for text in ("first", 'second "ü"')] == [(0, "")] * 2

    bodies = [comment["body"] for comment in api.comments]
    assert bodies == ["of another workflow", *[marker] * 100, f'{marker}\n\nsecond "ü"']


def test_refused_comment_fails_with_the_reason(site):
    with serve_comments() as api:
        result = post(site, api, "text", COMMENT_TOKEN="expired")

    assert result == (1, "cannot post the comment: HTTP Error 401: Unauthorized\n")
