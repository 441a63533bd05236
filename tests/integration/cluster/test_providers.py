"""`skep login` at a real provider and as a CI job, and then `docker`, on three managers."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import pytest

from tests.fakes.id_tokens import build_github_claims, build_gitlab_claims
from tests.integration.cluster.access import get_ca_file
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.swarm import leader_of, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.oidc.servers import JobIssuer, PersonProvider, format_exports, run_issuer

HAS_TLS = True
MANAGERS = 3
HEARTBEAT = "20s"
AUDIENCE = "https://skep.example.com"
_JOB_POLICY = """\
  - {{user: "ci:shop", role: deployer, scope: shop}}
providers:
  ci:
    issuer: {ci.issuer}
    ca-file: {ci.ca}
    audience: {audience}
    rules:
      - {{user: shop, claims: {{repository_id: 123456, ref: refs/heads/main}}}}
      - {{user: shop, claims: {{project_id: 4711, ref_path: refs/heads/main}}}}
"""


@pytest.fixture(scope="module")
def corp(swarm: Cluster) -> Iterator[PersonProvider]:
    with run_issuer(PersonProvider, swarm[0].network) as corp:
        yield corp


@pytest.fixture(scope="module")
def ci(swarm: Cluster) -> Iterator[JobIssuer]:
    with run_issuer(JobIssuer, swarm[0].network) as ci:
        yield ci


@pytest.fixture(scope="module")
def host(swarm: Cluster, corp: PersonProvider, ci: JobIssuer) -> Host:
    """Apply the manual's policy, with a provider for jobs; return a follower."""
    issuer = {"https://sso.example.com": f"{corp.issuer}\n    ca-file: {corp.ca}"}
    provider, scopes = example("single-sign-on.md", "policy", issuer).split("scopes:\n", 1)
    jobs = _JOB_POLICY.format(ci=ci, audience=AUDIENCE)
    host = swarm[1]
    path = shell.home(host) / "access.yaml"
    path.write_text(f"scopes:\n{scopes}{jobs}{provider.removeprefix('providers:')}")
    host.skep("access", "apply", str(path))
    (shell.home(host) / "ca.pem").write_bytes(get_ca_file(host).read_bytes())
    return host


def as_user(host: Host, name: str, commands: str, **variables: str) -> str:
    """Return commands that run with a user's own Docker directory, and without the socket."""
    exports = format_exports({"DOCKER_CONFIG": f"{host.root}/{name}", "no_proxy": "*", **variables})
    unset = "unset DOCKER_HOST BROWSER DISPLAY WAYLAND_DISPLAY GITHUB_ACTIONS GITLAB_CI\n"
    return unset + exports + commands.replace("skep.example.com", host.address)


def run(host: Host, name: str, commands: str, exit_code: int = 0, **variables: str) -> str:
    return shell.run(host, as_user(host, name, commands, **variables), exit_code)


def log_in(host: Host, name: str, exit_code: int = 0, **variables: str) -> str:
    command = "skep login skep.example.com --tlscacert ca.pem --use"
    return run(host, name, command, exit_code, **variables)


def test_browser_login_gives_the_rights_of_the_current_groups(host: Host, corp: PersonProvider):
    corp.set_account("alice", ["shop"])
    browser = corp.build_browser("alice")

    own_ca = {'--ca-fingerprint "$CA_FINGERPRINT"': "--tlscacert ca.pem"}
    login = example("single-sign-on.md", "login", own_ca)
    assert "as corp:alice" in run(host, "alice", login, BROWSER=browser)
    run(host, "alice", "echo hello | docker --context prod config create shop_page -")
    assert "permission denied" in run(host, "alice", "docker --context prod swarm unlock-key", 1)

    corp.set_account("alice", ["wiki"])
    refusal = run(host, "alice", "skep login --context prod", 1, BROWSER=browser)

    assert "corp:alice has no grant in this cluster (groups: corp:wiki)" in refusal
    assert "permission denied" in run(host, "alice", "docker --context prod config ls", 1)


def test_device_login_is_the_default_without_a_screen(host: Host, corp: PersonProvider) -> None:
    corp.set_account("bob", ["shop"])
    commands = "skep login skep.example.com --tlscacert ca.pem --use\ndocker service ls"
    login = shell.start(host, as_user(host, "bob", commands))
    try:
        [url] = re.findall(r"open (https://\S+)", login.stdout.readline())
        host.run(corp.build_browser("bob"), url)
    except BaseException:
        login.kill()
        raise

    assert "as corp:bob" in shell.finish(login)


def test_github_job_logs_in_only_from_its_repository(host: Host, ci: JobIssuer) -> None:
    stranger = ci.build_github_variables(build_github_claims(repository_id="7"))
    assert "no rule of the provider ci admits this job" in log_in(host, "job", 1, **stranger)

    assert "as ci:shop" in log_in(host, "job", **ci.build_github_variables(build_github_claims()))
    run(host, "job", "echo hello | docker config create shop_release -")


def test_providers_new_key_needs_no_restart(host: Host, ci: JobIssuer) -> None:
    log_in(host, "job", SKEP_ID_TOKEN=ci.sign(build_gitlab_claims(), AUDIENCE))
    ci.rotate_key()

    assert "as ci:shop" in log_in(
        host, "job", SKEP_ID_TOKEN=ci.sign(build_gitlab_claims(), AUDIENCE)
    )


def test_root_and_certificates_work_while_the_provider_is_down(host: Host, ci: JobIssuer) -> None:
    log_in(host, "job", SKEP_ID_TOKEN=ci.sign(build_gitlab_claims(), AUDIENCE))
    ci.stop()
    ci.rotate_key()
    token = ci.sign(build_gitlab_claims(), AUDIENCE)
    try:
        assert "cannot use the provider ci" in log_in(host, "job", 1, SKEP_ID_TOKEN=token)
        run(host, "job", "docker service ls")
        problems = host.get("/cluster/overview")["Problems"]
        assert "provider-unavailable" in [problem["Reason"] for problem in problems]
    finally:
        ci.start()

    log_in(host, "job", SKEP_ID_TOKEN=token)
    assert "provider-unavailable" not in json.dumps(host.get("/cluster/overview"))


def test_new_leader_refuses_a_used_token(swarm: Cluster, host: Host, ci: JobIssuer) -> None:
    token = ci.sign(build_gitlab_claims(), AUDIENCE)
    log_in(host, "job", SKEP_ID_TOKEN=token)

    leader_of(swarm).kill_manager()
    wait_for_managers(host, 3)

    assert "already been used" in log_in(host, "job", 1, SKEP_ID_TOKEN=token)
    signature = token.rpartition(".")[2]
    assert [node.hostname for node in swarm if signature in node.log.read_text()] == []
