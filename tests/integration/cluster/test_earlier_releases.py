"""Data roots that earlier releases wrote open without loss."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from skep.api.formats import CLUSTER_SCHEMA
from tests.formats import fifth_release, fourth_release, second_release, third_release
from tests.formats.first_release import ARCHIVE, STABLE_FIELDS, archive_hosts, inspect_all
from tests.integration.cluster.hosts import Cluster, start_all
from tests.integration.cluster.lan import run
from tests.integration.cluster.releases import UpgradableHost, cache_release, find_python
from tests.integration.cluster.services import read_in_task, wait_for_tasks
from tests.integration.cluster.swarm import wait_for_managers, wait_for_node_state
from tests.manual import shell
from tests.support.docker_plugins import needs_plugins
from tests.support.waiting import wait_until


def without_empty(value: Any) -> Any:
    """Drop empty values recursively: some releases omit empty fields and others do not."""
    if isinstance(value, dict):
        return {
            k: v
            for k, item in value.items()
            if (v := without_empty(item)) not in (None, "", {}, [])
        }
    return [without_empty(item) for item in value] if isinstance(value, list) else value


def open_archive(hosts: Cluster, archive: Path) -> None:
    """Start three managers from an archive taken at a power cut, with a snapshot and a log."""
    first = hosts[0]
    run("tar", "-C", str(first.root.parent), "--xattrs", "-xJf", str(archive))
    for host in hosts:
        # A reboot empties /run. The archived process id may now belong to another test's daemon.
        (host.root / "skep.pid").unlink(missing_ok=True)
    start_all(hosts)
    wait_for_managers(first, 3)
    for host in hosts:
        wait_for_node_state(first, host, "Ready")


def check_objects(first: UpgradableHost, except_service: str = "") -> None:
    """Compare all objects with the archive's list, and use some of them."""
    expected = json.loads((first.root / "seen.json").read_text())
    actual = inspect_all(first)
    for kind, fields in STABLE_FIELDS.items():
        before = {
            name: {key: item[key] for key in fields}
            for name, item in expected[kind].items()
            if kind != "service" or item["Spec"]["Name"] != except_service
        }
        now = {name: actual[kind].get(name) for name in before}
        assert without_empty(now) == without_empty(before), kind
    docker = first.docker
    assert docker("inspect", "-f", "{{.State.ExitCode}}", "ended").stdout.strip() == "3"
    assert docker("logs", "ended").stdout == "out\n"
    wait_until(lambda: first.inspect("running")["State"]["Running"], "the restart at boot", 60)
    assert docker("exec", "running", "cat", "/rows/file").stdout == "kept\n"
    docker("run", "--rm", "committed:1", "ls", "/own")
    assert all(
        row["Descriptor"] and row["Manifests"] for row in first.get("/images/json?manifests=1")
    )
    [by_digest] = first.get("/images/committed:1/json")["RepoDigests"]
    docker("run", "--rm", "--pull=never", by_digest, "ls", "/own")
    for service, count in (("web", 2), ("everywhere", 1)):
        wait_for_tasks(first, service, count)
    files = read_in_task(first, "web", "/run/secrets/password", "/settings")
    assert files == "hush\ncolour = blue\n"


def is_subset(before: Any, now: Any) -> bool:
    """Return whether a response still has all keys and values of an earlier one."""
    if isinstance(before, dict) and isinstance(now, dict):
        return all(is_subset(value, now.get(key)) for key, value in before.items())
    if isinstance(before, list) and isinstance(now, list):
        return len(before) == len(now) and all(map(is_subset, before, now))
    return bool(before == now)


def test_data_of_the_first_release_opens_with_all_objects() -> None:
    with archive_hosts(UpgradableHost) as hosts:
        open_archive(hosts, ARCHIVE)

        check_objects(hosts[0])
        assert "1 (current)" in hosts[0].skep("service", "history", "web")
        assert hosts[0].skep("compatibility", "show", "-q") == "0.2.0\n"


@needs_plugins
def test_data_of_the_second_release_opens_with_histories_caches_and_journal() -> None:
    with archive_hosts(UpgradableHost, second_release.NAME) as hosts:
        first = hosts[0]
        open_archive(hosts, second_release.ARCHIVE)

        # The power cut ended the paused rollout's tasks, which may abort it.
        check_objects(first, except_service="paused")
        before = json.loads((first.root / "histories.json").read_text())
        now = second_release.histories(first)
        for name in (*second_release.ROLLOUTS, "rotated"):
            route = f"/services/{name}/revisions"
            for old, new in zip(reversed(before[route]), reversed(now[route]), strict=False):
                assert is_subset(without_empty({**old, "IsCurrent": None}), without_empty(new)), (
                    name
                )
            assert len(now[route]) >= len(before[route])
        for name in second_release.ROLLOUTS:
            route = f"/services/{name}/rollout"
            keys = ["Strategy", "Steps", "StableRevision", "NewRevision"]
            keys += [] if name == "paused" else ["State", "Since"]
            assert [now[route][key] for key in keys] == [before[route][key] for key in keys]

        assert read_in_task(first, "rotated", "/run/secrets/token") == "second"
        versions = [(v["Version"], v["UsedBy"]) for v in first.get("/secrets/token/versions")]
        assert versions == [(2, ["rotated"]), (1, [])]
        wait_for_tasks(first, "dependent", 1)

        assert "Completed" in second_release.buildx(first, "history", "ls")
        build = ("build", "--network=none", "-t", "built:2", "-")
        second_release.buildx(first, *build, stdin=second_release.DOCKERFILE)
        stamps = [first.docker("run", "--rm", f"built:{n}", "cat", "/stamp").stdout for n in "12"]
        assert stamps[1] == stamps[0]

        repeated = second_release.migrate(Path(__file__).parents[3], hosts[1], first)
        assert repeated == "Everything has been transferred already.\n"


def test_data_of_the_third_release_opens_with_stacks_claims_secrets_and_policy() -> None:
    with archive_hosts(UpgradableHost, third_release.NAME) as hosts:
        first = hosts[0]
        open_archive(hosts, third_release.ARCHIVE)

        check_objects(first, except_service="paused")
        before = json.loads((first.root / "routes.json").read_text())
        for route, response in third_release.read_routes(first).items():
            assert is_subset(without_empty(before[route]), without_empty(response)), route
        assert first.skep("stack", "history", "-q", "shop").split() == ["2", "1"]
        assert [claim["Name"] for claim in first.get("/cluster/claims")] == ["db.1"]
        secret = read_in_task(first, "db", "/run/secrets/generated")
        assert secret
        assert read_in_task(first, "db", "/data/first") == secret
        assert first.get("/nodes/host2")["Drain"]["State"] == "complete"
        assert first.get("/services/aborted")["UpdateStatus"]["State"] == "rollback_paused"
        assert first.skep("compatibility", "show", "-q") == "0.3.0\n"


def test_data_of_the_fourth_release_opens_with_its_level_and_the_defaults_of_its_stacks() -> None:
    with archive_hosts(UpgradableHost, fourth_release.NAME) as hosts:
        first = hosts[0]
        open_archive(hosts, fourth_release.ARCHIVE)
        wait_until(lambda: first.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, "the schema")

        check_objects(first, except_service="paused")
        before = json.loads((first.root / "routes.json").read_text())
        for route, response in fourth_release.read_routes(first).items():
            assert is_subset(without_empty(before[route]), without_empty(response)), route
        assert read_in_task(first, "blog_db", "/data/first", "/etc/motd") == "firstsecond"
        assert {claim["Name"] for claim in first.get("/cluster/claims")} == {"db.1", "blog_rows"}
        assert [host.get("/skep/compatibility")["Level"] for host in hosts] == ["0.4.0"] * 3

        first.skep("compatibility", "set", "0.5.0")
        defaults = [first.get(f"/stacks/{name}/settings")["Defaults"] for name in ("blog", "new")]
        assert defaults == ["0.4.0", "0.5.0"]
        # The release's own command works at a level that it cannot decode, also through the leader.
        for host in hosts:
            assert _run_release("0.4.0", host, "compatibility", "show", "-q") == "0.4.0\n"
            file = str(first.root / "compose.yaml")
            plan = ("stack", "plan", "--resolve-image=never", "-c", file, "new")
            assert "new_db" in _run_release("0.4.0", host, *plan)


def test_data_of_the_fifth_release_opens_with_environments_sealed_secrets_and_backups() -> None:
    with archive_hosts(UpgradableHost, fifth_release.NAME) as hosts:
        first = hosts[0]
        open_archive(hosts, fifth_release.ARCHIVE)
        wait_until(lambda: first.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, "the schema")

        check_objects(first, except_service="paused")
        before = json.loads((first.root / "routes.json").read_text())
        for route, response in fifth_release.read_routes(first).items():
            assert is_subset(without_empty(before[route]), without_empty(response)), route
        assert [host.get("/skep/compatibility")["Level"] for host in hosts] == ["0.5.0"] * 3
        files = read_in_task(first, "wiki-live_app", "/run/secrets/key", "/pages/first")
        assert files == "sealed value" * 2
        assert fifth_release.find_standby_copy(first)
        revoked = shell.run(first, "printf 'first value' | skep secret rotate leaked -", 1)
        assert "revoked" in revoked
        first.skep("volume", "restore", "wiki-live_pages", "--as=copy_pages", "--node=host0")
        theme = Path(first.get("/volumes/copy_theme")["Mountpoint"], "name")
        assert theme.read_text() == "dark\n"

        first.skep("compatibility", "set", "0.6.0")
        stacks = ("wiki-live", "new")
        defaults = [first.get(f"/stacks/{name}/settings")["Defaults"] for name in stacks]
        assert defaults == ["0.5.0", "0.6.0"]
        # The release's own command works at a level that it cannot decode, also through the leader.
        for host in hosts:
            assert _run_release("0.5.0", host, "compatibility", "show", "-q") == "0.5.0\n"
            plan = ("plan", "--resolve-image=never", "-c")
            new = (*plan, str(first.root / "compose.yaml"), "--stack=new")
            assert "new_db" in _run_release("0.5.0", host, *new)
        sealed = (*plan, str(first.root / fifth_release.PROJECT_FILE), "--env=live")
        assert "no changes" in _run_release("0.5.0", first, *sealed)


def _run_release(version: str, host: UpgradableHost, *args: str) -> str:
    release = cache_release(version)
    command = [find_python(release), "-m", "agent", *args, "-H", host.url]
    return subprocess.check_output(command, cwd=release, text=True)
