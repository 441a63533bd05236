"""A stack's name passes to another team, as roles.md describes it."""

from __future__ import annotations

import time

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import apply_policy, call_as_root, log_in
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

NEEDS_NEW_SWARM = True
HAS_TLS = True
STACK = """
services:
  db:
    image: busybox
    command: [sh, -c, "echo customers | tee /data/rows; exec sleep 1000"]
    stop_signal: KILL
    volumes: ["rows:/data"]
    deploy: {update_config: {monitor: 1s}, labels: {skep.backup.trial: "off"}}
volumes:
  rows:
"""
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="news", Stacks=["blog"])],
    Grants=[Grant(User="carol", Role="admin", Scope="news")],
)


def list_traces(user):
    """Return the kinds of data in which a user finds the stack's objects."""
    targets = {
        "snapshots": "/cluster/volume-snapshots",
        "operations": "/cluster/volume-operations",
        "audit": "/cluster/audit",
        "logs": "/cluster/kept-logs",
        "events": "/cluster/event-stream?since=0&follow=false",
        "node events": f"/events?since=0&until={int(time.time())}",
    }
    responses = {kind: user.read("GET", target) for kind, target in targets.items()}
    assert {status for status, _ in responses.values()} == {200}, responses
    return {kind for kind, (_, text) in responses.items() if "blog_" in text}


def test_next_team_gets_only_the_data_that_is_handed_over(swarm):
    manager = swarm[0]
    repository = f"RESTIC_REPOSITORY={manager.root}/repository\nRESTIC_PASSWORD=a-long-password\n"
    (shell.home(manager) / "backups.env").write_text(repository)
    (shell.home(manager) / "blog.yml").write_text(STACK)
    apply_policy(manager, POLICY)
    carol = log_in(manager, "carol")
    shell.run(
        manager,
        """docker secret create backups backups.env
        skep cluster label skep.backup.repository=backups
        skep stack deploy --resolve-image never -c blog.yml blog
        skep volume backup blog_rows
        skep stack rm blog""",
    )
    wait_until(lambda: not any(host.get("/containers/json?all=1") for host in swarm), "no task")
    wait_until(lambda: len(list_traces(carol)) == 6, "the first team to see all of its data")

    apply_policy(manager, AccessPolicy())
    plan = call_as_root(manager, "POST", "/cluster/access?dry-run=1", POLICY)
    apply_policy(manager, POLICY)

    assert "the scope news gets the stack blog, with the volumes blog_rows" in plan["Handovers"]
    assert list_traces(carol) == set()

    shell.run(manager, example("roles.md", "hand-over"))

    assert list_traces(carol) == {"snapshots"}

    shell.run(manager, example("roles.md", "delete-data"))

    assert manager.get("/cluster/volumes")["Items"] == []
    assert manager.get("/cluster/volume-snapshots") == {"Snapshots": [], "Failures": []}
