"""Promotions between scopes, through a follower, where only production has failover."""

import json

import pytest
import yaml

from tests.integration.cluster.access import SKEP, add_tls_ports, apply_policy, call_as_root, log_in
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import create_swarm
from tests.integration.failover.group import TIMEOUT_S
from tests.integration.failover.images import save_member_bases
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1500)]

COMPOSE = """
name: shop
x-skep:
  environments:
    production: {stack: shop, overlay: production.yaml}
    staging: {}
services:
  db:
    SOURCE
    environment: {POSTGRES_PASSWORD: password}
    volumes: ["pgdata:/var/lib/postgresql/data"]
    x-skep: {database: postgres}
volumes: {pgdata: {}}
"""


def run(user, *args, exit_code=0):
    with user.start(*SKEP, *args) as process:
        try:
            output = "".join(process.communicate(timeout=TIMEOUT_S))
        finally:
            process.kill()
    assert process.returncode == exit_code, output
    return output


def test_members_are_built_on_the_database_that_staging_runs(tmp_path):
    with hosts_on_a_lan(3) as hosts:
        add_tls_ports(hosts)
        create_swarm(hosts, managers=3)
        leader, follower, _ = hosts
        for host in hosts:
            host.docker("load", stdin=save_member_bases(), timeout_s=TIMEOUT_S)
        policy = yaml.safe_load(example("promotion.md", "policy"))
        for scope in policy["scopes"].values():
            scope["managers"] = True
        (tmp_path / "access.json").write_text(json.dumps(policy))
        leader.skep("access", "apply", str(tmp_path / "access.json"))
        apply_policy(leader, call_as_root(leader, "GET", "/cluster/access"))
        staging, production = log_in(leader, "ci-staging"), log_in(follower, "ci-production")
        file = tmp_path / "compose.yaml"
        (tmp_path / "production.yaml").write_text("services: {db: {x-skep: {failover: true}}}")
        target = ("-c", str(file), "--env=production")

        def stage(source):
            file.write_text(COMPOSE.replace("SOURCE", source))
            run(staging, "deploy", "-c", str(file), "--env=staging")

        def promote(*flags):
            assert "Building" in run(production, "deploy", *target, "--from=staging", *flags)
            run(production, "plan", *target, "--from=staging", "--detailed-exitcode")
            return run(production, "exec", "shop_db.1", "sh", "-c", "echo mark=$MARK")

        stage("image: postgres:17")
        for host in hosts:
            host.docker("build", "-tpostgres:17", "-", stdin=b"FROM postgres:17\nENV MARK=moved")
        assert "mark=\n" in promote()
        run(production, "plan", *target, "--detailed-exitcode")  # a hotfix keeps the members

        stage("image: postgres:17")
        run(production, "plan", *target, "--from=staging", "--no-build", "--detailed-exitcode")
        assert "mark=moved\n" in promote()

        stage('build: {dockerfile_inline: "FROM postgres:17\\nENV MARK=$SKEP_ENV"}')
        refusal = run(production, "deploy", *target, "--from=staging", exit_code=1)
        assert "built with other settings: dockerfile_inline" in refusal
        assert "mark=staging\n" in promote("--accept", refusal.split("--accept ")[1].split()[0])
