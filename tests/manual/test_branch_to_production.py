"""The guides for staging, previews and workflows, on three nodes with the shop and PostgreSQL.

The tests of a CI system share one cluster, and each continues from the previous one's state.
"""

from __future__ import annotations

import base64
import shutil
from dataclasses import dataclass

import pytest

from tests.integration.application.images import save_hub_images
from tests.integration.cluster.gateway import host_netns, needs_haproxy
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm
from tests.manual import shell
from tests.manual.ci_runner import CiRunner
from tests.manual.comment_api import serve_comments
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT, example
from tests.manual.project import OVERLAYS
from tests.manual.shown_output import list_differences
from tests.manual.workflows import EXAMPLES, PROJECT_ID, Event
from tests.oidc.servers import JobIssuer, run_issuer

pytestmark = [needs_hosts, needs_haproxy, pytest.mark.timeout(900)]

PRODUCTION, STAGING, PREVIEW = ":8080", "staging.example.com", "pr-12.preview.example.com"
OPENED, PUSHED, CLOSED = (
    Event(kind, "release-2", 12) for kind in ("opened", "synchronize", "closed")
)
CREATE_REPOSITORY = """
git init -q --bare -b main ../origin.git
git init -q -b main
git config user.name Alice; git config user.email alice@example.com
git remote add origin ../origin.git
git add .; git commit -qm 'Open the shop'; git push -qu origin main
"""


@dataclass
class Project:
    """The administrator's checkout of the shop, on the manager."""

    manager: Host
    hosts: list[Host]

    def __post_init__(self):
        self.folder = shell.home(self.manager) / "shop"
        self.passwords = set()

    def run(self, commands, exit_code=0):
        output = shell.run(self.manager, f"cd shop\n{commands}", exit_code, timeout_s=400)
        print(output)  # noqa: T201 - pytest shows it after a failure
        assert list_differences(["staging.md", "preview-a-branch.md"], commands, output) == []
        return output

    def request(self, site, path="", flags=""):
        host, colon, port = site.partition(":")
        url = f"http://{self.manager.address}{colon}{port}/{path}"
        return self.run(f"curl -fsS --noproxy '*' -H 'Host: {host or 'shop'}' {flags} '{url}'")

    def query(self, environment, sql):
        return self.run(f"skep exec --environment {environment} web shop sql '{sql}'").split()

    def record_password(self, stack):
        self.passwords.add(self.run(f"skep exec {stack}_db cat /run/secrets/db_password").strip())

    def get_digest(self, service):
        spec = self.manager.get(f"/services/{service}")["Spec"]
        return spec["TaskTemplate"]["ContainerSpec"]["Image"].split("@")[1]

    def list_stacks_with_volumes(self):
        names = (
            volume["Name"] for host in self.hosts for volume in host.get("/volumes")["Volumes"]
        )
        return {name.partition("_")[0] for name in names if "_" in name}


@pytest.fixture(scope="module", params=["github", "gitlab"])
def site(request):
    return request.param


@pytest.fixture(scope="module")
def shop(site):
    """Provide the tutorial's shop with an order, and the guides' files."""
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, managers=1, heartbeat="20s")
        images = save_hub_images()
        for host in hosts:
            host.docker("load", stdin=images)
        project = Project(hosts[0], [*hosts])
        shutil.copytree(ROOT / "examples/shop", project.folder)
        shutil.copytree(EXAMPLES, project.folder / "ci")
        project.run(CREATE_REPOSITORY)
        project.run(example("first-deploy.md", "deploy", {"cd examples/shop\n": ""}))
        project.request(PRODUCTION, "1", "-d photo")
        for name, text in OVERLAYS.items():
            (project.folder / name).write_text(text)
        with (project.folder / "compose.yaml").open("a") as file:
            file.write(example("preview-a-branch.md", "environments"))
        yield project


@pytest.fixture(scope="module")
def ci(site, shop):
    manager, home = shop.manager, shop.folder.parent
    with (
        run_issuer(JobIssuer, manager.network) as issuer,
        serve_comments(host_netns(manager)) as api,
    ):
        policy = (EXAMPLES / "access.yaml").read_text().replace("YOUR_ID", PROJECT_ID)
        for url in ("https://token.actions.githubusercontent.com", "https://gitlab.com"):
            path = "" if site in url else "/unused"
            policy = policy.replace(url, f"{issuer.issuer}{path}\n    ca-file: {issuer.ca}")
        (home / "access.yaml").write_text(policy)
        shell.run(manager, example("branch-to-production.md", "policy"))
        shop.run(example("branch-to-production.md", "hand-over"))
        shop.run("git add .; git commit -qm 'Add environments'; git push -q")
        (home / "jobs").mkdir()
        yield CiRunner(site, manager, issuer, api, home / "origin.git", home / "jobs")


def test_staging_starts_with_a_cleaned_copy_of_production(shop):
    shop.run(example("staging.md", "seal"))
    shop.run(example("staging.md", "delete"))
    shop.run(example("staging.md", "deploy"))

    assert shop.query("staging", "select number, shipped from orders") == ["1|removed"]
    assert [shop.request(site, "1") for site in (PRODUCTION, STAGING)] == ["photo", "removed\n"]
    assert shop.run("skep deploy --env staging").endswith(f"Address: http://{STAGING}\n")


def test_administrator_previews_a_branch_without_a_policy(shop):
    shop.request(STAGING, "2", "-d tester")

    shop.run(example("preview-a-branch.md", "seal"))
    shop.run(example("preview-a-branch.md", "deploy"))
    assert "http://pr-7.preview.example.com" in shop.run(example("preview-a-branch.md", "inspect"))
    shop.run(example("preview-a-branch.md", "remove"))

    assert shop.list_stacks_with_volumes() == {"shop", "shop-staging"}


def test_pull_request_gets_a_preview_with_cleaned_data_and_a_comment(shop, ci):
    commands = example("branch-to-production.md", "branch")
    shop.run(commands)

    ci.run(OPENED)

    [comment] = ci.api.comments
    assert list_differences(["branch-to-production.md"], commands, comment["body"]) == []
    assert "+ service shop-pr-12_web" in comment["body"]
    assert [shop.request(site) for site in (PREVIEW, STAGING, PRODUCTION)] == ["2", "1", "1"]
    assert shop.query("pr-12", "select shipped from orders") == ["removed", "removed"]
    assert [shop.request(site, "2") for site in (STAGING, PREVIEW)] == ["tester", "removed\n"]
    shop.record_password("shop-pr-12")


def test_broken_push_is_reported_in_the_same_comment_and_keeps_the_previews_data(shop, ci):
    shop.request(PREVIEW, "3", "-d reviewer")
    shop.run(
        "sed -i '/^RELEASE/s/2/3-broken/' shop.py; git commit -qam Break; git push origin HEAD"
    )

    ci.run(PUSHED, exit_code=1)

    [comment] = ci.api.comments
    assert "### The deploy failed, and was rolled back: `pr-12`" in comment["body"]
    assert [shop.request(PREVIEW, path) for path in ("", "3")] == ["2", "reviewer"]


@pytest.mark.parametrize(
    "command",
    [
        "skep deploy --env production",
        "skep deploy --env staging",
        "skep deploy --env pr-13 --data-from production",
        "skep stack rm shop",
    ],
)
def test_branch_that_rewrites_its_job_has_no_right_outside_the_previews(ci, command):
    assert f"{ci.site}:previews lacks" in ci.run(PUSHED, 1, command)


def test_merge_removes_the_preview_and_deploys_staging(shop, ci):
    shop.run("git switch main; git merge release-2~1; git push")

    ci.run(CLOSED)
    ci.run(CLOSED)  # as after an expiry
    ci.run(Event("push", "main"))

    assert shop.run("skep stack ls -q").split() == ["shop", "shop-staging"]
    assert shop.list_stacks_with_volumes() == {"shop", "shop-staging"}
    assert [shop.request(STAGING, path) for path in ("", "2")] == ["2", "tester"]


def test_late_job_does_not_take_staging_back(ci):
    log = ci.run(Event("push", "main"), 1, "git checkout -q HEAD~1; skep deploy --env staging")

    assert "is older than the deployed commit" in log


def test_tag_of_a_commit_that_staging_does_not_run_is_refused(shop, ci):
    shop.run("git push origin release-2:refs/tags/v3")

    assert "--commit" in ci.run(Event("tag", "v3"), exit_code=1)
    assert shop.request(PRODUCTION, "?[1-8]") == "1" * 8


def test_tag_takes_stagings_image_through_productions_canary(shop, ci):
    shop.run(example("branch-to-production.md", "tag"))

    assert "Building" not in ci.run(Event("tag", "v2"))

    assert sorted(shop.request(PRODUCTION, "?[1-8]")) == [*"11111122"]
    shop.run(example("branch-to-production.md", "promote"))
    assert shop.request(PRODUCTION, "?[1-8]") == "2" * 8
    assert shop.get_digest("shop_web") == shop.get_digest("shop-staging_web")
    assert shop.query("production", "select number, shipped from orders") == ["1|photo"]


def test_no_password_is_in_git_a_checkout_a_job_or_a_comment(shop, ci):
    shop.record_password("shop")
    shop.record_password("shop-staging")
    shop.run("git cat-file --batch-all-objects --batch >../objects")
    files = [path for path in shop.folder.parent.rglob("*") if path.is_file()]
    contents = {str(path): path.read_bytes() for path in files}
    contents["comments"] = str(ci.api.comments).encode()

    assert [len(password) for password in shop.passwords] == [32] * 3
    assert {"log", "variables", "comment.md", "db_password.sealed"} <= {path.name for path in files}
    for password in map(str.encode, shop.passwords):
        forms = [password, *(base64.b64encode(password[start : start + 30]) for start in range(3))]
        assert [name for name, data in contents.items() if any(f in data for f in forms)] == []
