"""Three scopes without a registry: previews by pattern, and promotion to production."""

import json
import shlex

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.integration.cluster.access import apply_policy, call_as_root, log_in
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

HAS_TLS = True
COMPOSE = """
name: shop
x-skep:
  environments:
    production: {stack: shop, overlay: production.yaml}
    staging: {}
    "pr-*": {}
services:
  web:
    build: .
    environment: {TIER: "${SKEP_ENV}"}
    deploy: {update_config: {monitor: 1s}}
  migrate: {build: ., command: "true", deploy: {mode: replicated-job}}
  tool: {image: "localhost:1/tool", deploy: {replicas: 0}}
"""
PRODUCTION = """
services:
  web:
    deploy:
      replicas: 2
      labels:
        skep.rollout.strategy: canary
        skep.rollout.steps: 50:pause,100
        skep.rollout.bake: 1s
"""


@pytest.fixture(scope="module")
def users(swarm, tmp_path_factory):
    swarm[1].docker("tag", "busybox", "localhost:1/tool")
    policy = yaml.safe_load(example("promotion.md", "policy"))
    policy["scopes"] |= yaml.safe_load(example("roles.md", "pattern", {"10": "1"}))["scopes"]
    policy["grants"] += [
        {"user": "ci-previews", "role": "admin", "scope": "previews"},
        {"user": "ci-other", "role": "deployer", "scope": "production"},
        {"user": "ci-other", "role": "viewer", "scope": "staging"},
    ]
    file = tmp_path_factory.mktemp("policy") / "access.json"
    file.write_text(json.dumps(policy))
    swarm[0].skep("access", "apply", str(file))
    apply_policy(swarm[0], call_as_root(swarm[0], "GET", "/cluster/access"))
    return {n: log_in(swarm[0], f"ci-{n}") for n in ("staging", "production", "previews", "other")}


def write(directory, version, compose=COMPOSE):
    (directory / "compose.yaml").write_text(compose)
    (directory / "production.yaml").write_text(PRODUCTION)
    (directory / "version").write_text(version)
    (directory / "Dockerfile").write_text(
        'FROM busybox\nCOPY version /\nSTOPSIGNAL KILL\nCMD ["sleep", "infinity"]'
    )
    return "-c", str(directory / "compose.yaml")


def list_digests(swarm, stack):
    services = call_as_root(swarm[0], "GET", f"/stacks/{stack}")["Services"]
    return {s["Name"].partition("_")[2]: s["Image"].split("@")[1] for s in services}


def refusal(user, *args):
    result = user.skep(*args, check=False)
    assert result.returncode == 1, result
    return result.stderr


def test_production_owns_the_promoted_images(swarm, users, tmp_path):
    staging, production, other = users["staging"], users["production"], users["other"]
    file = write(tmp_path, "one")
    plan, deploy = (
        [*shlex.split(c)[1:], *file] for c in example("promotion.md", "promote").splitlines()
    )
    staging.skep("deploy", *file, "--env=staging", "--commit=c1")
    first = list_digests(swarm, "shop-staging")
    write(tmp_path, "two")
    staging.skep("deploy", *file, "--env=staging", "--commit=c2", "--no-build")

    assert "it runs the commit c1, not c2" in refusal(production, *deploy, "--commit=c2")
    assert "lacks the right 'export image'" in refusal(other, *deploy)
    target = f"/skep/images/promote?stack=shop&image=shop-web@{first['web']}"
    assert "+ service shop_web" in production.skep(*plan).stdout
    for host in swarm:
        assert other.request("POST", target, host=host)[0] == 404
        assert staging.request("POST", target, host=host)[0] == 403
    assert "Building" not in production.skep(*deploy).stdout
    assert list_digests(swarm, "shop") == first
    assert "has no changes" in production.skep(*deploy).stdout

    staging.skep("deploy", *file, "--env=staging", "--commit=c2")
    production.skep(*deploy, check=False)
    revision = call_as_root(swarm[0], "GET", "/stacks/shop")["Revision"]
    assert (revision["State"], revision["Commit"]) == ("paused", "c2")
    assert (
        "promoted revision 1 of shop-staging" in production.skep("stack", "history", "shop").stdout
    )
    production.skep("rollout", "promote", "shop_web")
    production.skep("stack", "status", "--watch", "shop")

    staging.skep("stack", "rm", "shop-staging")
    for host in swarm[1:]:
        host.docker("container", "prune", "-f")
        staging.docker("image", "prune", "-af", host=host)
    swarm[0].skep("image", "prune", "--unused-for=0s")
    copy = f"/images/shop-migrate@{first['migrate']}/json"
    wait_until(
        lambda: all(production.request("GET", copy, host=h)[0] == 200 for h in swarm[1:]),
        "both copies of the job's earlier image",
    )
    production.skep("stack", "rollback", "shop")
    show = ("exec", "--stack=shop", "web", "sh", "-c", "echo $TIER; cat /version")
    assert production.skep(*show).stdout.split() == ["production", "one"]


def test_pattern_confines_previews_on_the_nodes(swarm, users, tmp_path):
    previews, production, file = users["previews"], users["production"], write(tmp_path, "branch")

    previews.skep("deploy", *file, "--env=pr-1")

    assert "quota allows 1" in refusal(previews, "deploy", *file, "--env=pr-2")
    assert "shop-pr-* (1/1)" in previews.skep("scope", "ls").stdout
    assert previews.skep("stack", "ls", "-q").stdout.split() == ["shop-pr-1"]
    assert "shop-pr-1" in previews.skep("audit").stdout
    for user in (previews, production):
        listed = "".join(user.docker("ps", host=host).stdout for host in swarm[1:])
        assert ("shop-pr-1_web" in listed) == (user is previews)
    job = ("--name=shop-pr-1_bridged", "--mode=replicated-job", "--no-resolve-image")
    previews.docker("service", "create", *job, "busybox", "echo", "last words")
    previews.docker("service", "rm", "shop-pr-1_bridged")
    wait_until(lambda: "pr-1_bridged" in previews.skep("kept-logs", "ls").stdout, "the kept log")
    assert "pr-1_bridged" not in production.skep("kept-logs", "ls").stdout
    for user, name in ((production, "shop-pr-1-web"), (previews, "shop-web")):
        assert user.request("POST", f"/images/busybox/tag?repo={name}", host=swarm[1])[0] == 403
    promote = ("deploy", *file, "--env=production", "--from=pr-1")
    assert "lacks the right 'inspect stack'" in refusal(production, *promote)


def test_administrator_promotes_a_stack_by_name(swarm, tmp_path):
    compose = "services: {job: {build: ., command: grep one /version, deploy: {mode: global-job}}}"
    swarm[0].skep("stack", "deploy", *write(tmp_path, "one", compose), "test")

    swarm[0].skep("stack", "deploy", *write(tmp_path, "two", compose), "--from=test", "live")

    assert list_digests(swarm, "live") == list_digests(swarm, "test")


def test_promotion_stops_if_the_target_would_build_with_other_settings(swarm, tmp_path):
    def write_for(url):
        build = f"build: {{args: {{URL: {url}, SAME: one}}}}"
        return write(tmp_path, "x", f"services: {{web: {{{build}, deploy: {{replicas: 0}}}}}}")

    swarm[0].skep("stack", "deploy", *write_for("test.example.com"), "tried")

    command = ("skep", "stack", "deploy", *write_for("example.com"), "--from=tried", "served")
    output = shell.run(swarm[0], shlex.join(command), exit_code=1)

    assert "built with other settings: args.URL" in output
    assert "SAME" not in output


def test_trust_policy_judges_the_name_in_the_target(swarm, tmp_path, request):
    def write_for(stack):
        service = f"build: ., image: 'localhost:1/{stack}', pull_policy: build"
        return write(tmp_path, "x", f"services: {{web: {{{service}, deploy: {{replicas: 0}}}}}}")

    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    rules = [
        {"repositories": ["localhost:1/signed"], "signers": ["ci"]},
        {"repositories": ["*"], "mode": "allow-local"},
    ]
    policy = tmp_path / "trust.json"
    signers = {"ci": {"cosign": {"public-key": pem}}}
    policy.write_text(json.dumps({"signers": signers, "rules": rules}))
    swarm[0].skep("trust", "apply", str(policy))
    request.addfinalizer(lambda: call_as_root(swarm[0], "DELETE", "/cluster/trust"))
    swarm[0].skep("stack", "deploy", *write_for("unsigned"), "unsigned")

    command = ("skep", "stack", "deploy", *write_for("signed"), "--from=unsigned", "signed")
    output = shell.run(swarm[0], shlex.join(command), exit_code=1)

    assert "it has no signature" in output
    assert "localhost:1/signed" not in swarm[0].skep("image", "ls")
