"""Nodes remove the images that they have fetched for the swarm, and never a user's."""

import json
import random
import subprocess
import time

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import add_tls_ports, apply_policy, call_as_root, log_in
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import reload_daemon, run_lan_registry
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.registry import BINARY
from tests.manual.pages import example
from tests.manual.shell import finish, home, run, start
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
SLEEP = ("sleep", "3600")
MIB = 1 << 20


@pytest.fixture(scope="module")
def swarm():
    """Provide a manager, a worker, and a worker with a small disk."""
    with hosts_on_a_lan(3) as hosts:
        hosts[2].limit_disk(100)
        add_tls_ports(hosts)
        create_swarm(hosts, 1, heartbeat="2s")
        load_busybox(hosts)
        hosts[0].docker("swarm", "update", "--task-history-limit", "0")
        yield hosts


@pytest.fixture(scope="module")
def registry(swarm):
    with run_lan_registry(swarm) as server:
        yield server


@pytest.fixture(autouse=True)
def _clean_up(swarm):
    yield
    remove_services(swarm)
    swarm[0].skep("image", "prune")


def list_layers(seed, size_mib=1):
    data = random.Random(seed).randbytes(size_mib * MIB)
    return [busybox_layer(), make_layer([ImageFile("data", data)])]


def push(registry, name, size_mib=1):
    """Push an image; return its name and its ID."""
    level = 0 if size_mib > 50 else 1  # compressing random bytes takes long, and saves nothing
    pushed = registry.local.push(*name.split(":"), list_layers(name, size_mib), gzip_level=level)
    return f"{registry.host}/{name}", pushed.config


def list_ids(host):
    return {image["Id"] for image in host.get("/images/json?all=1")}


def list_rows(manager, *options):
    lines = manager.skep("image", "ls", "--format", "json", *options).splitlines()
    return [json.loads(line) for line in lines]


def prune(manager, *options):
    """Return the IDs that each node has removed."""
    lines = manager.skep("image", "prune", "--format", "json", *options).splitlines()
    return {r["Node"]: {image["ID"] for image in r["Images"]} for r in map(json.loads, lines)}


def run_on(manager, host, service, image):
    create_service(manager, service, f"--constraint=node.hostname=={host.hostname}", image, *SLEEP)
    wait_for_tasks(manager, service, 1)


def use_once(swarm, host, image):
    run_on(swarm[0], host, "once", image)
    remove_services(swarm)


def update(swarm, service, *options):
    """Update a service, and wait until the containers of its old tasks are gone."""
    manager = swarm[0]
    old_ids = {task["ID"] for task in tasks(manager, service)}
    manager.docker("service", "update", "-d", "--update-parallelism=0", *options, service)

    def is_replaced():
        labels = (c["Labels"] for host in swarm for c in host.get("/containers/json?all=1"))
        present_ids = {label["com.docker.swarm.task.id"] for label in labels}
        return old_ids.isdisjoint(present_ids) and bool(running_tasks(manager, service))

    wait_until(is_replaced, "the new tasks", 60)


def test_manual_lists_and_prunes_the_images_of_all_nodes(swarm, registry):
    manager, worker, _ = swarm
    (old, old_id), (web, web_id) = push(registry, "old:1"), push(registry, "web:1")
    create_service(manager, "old", "--mode=global", old, *SLEEP)
    wait_for_tasks(manager, "old", 3)
    worker.docker("pull", old)
    remove_services(swarm)
    create_service(manager, "web", "--mode=global", web, *SLEEP)
    wait_for_tasks(manager, "web", 3)
    names, since = [host.hostname for host in swarm], f"--since={time.time():.6f}"

    listing = run(manager, "skep image ls")
    rows = list_rows(manager, f"--filter=reference={registry.host}/*")
    preview = run(manager, "skep image prune --dry-run")

    assert f"{registry.host}/web" in listing
    assert [(r["Source"], r["Nodes"], r["UserNodes"], r["Services"]) for r in rows] == [
        ("registry", names, [worker.hostname], []),
        ("registry", names, [], ["web"]),
    ]
    assert preview.count(old_id[7:19]) == 2
    assert prune(manager, "--unused-for=1h") == {name: set() for name in names}
    assert all(old_id in list_ids(host) for host in swarm)

    output = run(manager, example("image-cleanup.md", "prune"))

    assert output.split()[4:] == preview.replace("RECLAIMABLE", "RECLAIMED").split()[5:]
    assert [old_id in list_ids(host) for host in swarm] == [False, True, False]
    assert all(web_id in list_ids(host) for host in swarm)
    events = manager.docker("events", since, f"--until={time.time():.6f}").stdout
    assert f"image delete {old_id}" in events
    assert "images.removed" in manager.log.read_text()


def test_rollback_after_a_prune_needs_no_registry(swarm, registry):
    manager, worker, _ = swarm
    (first, first_id), (second, _) = push(registry, "back:1"), push(registry, "back:2")
    run_on(manager, worker, "back", first)
    update(swarm, "back", "--image", second)

    removed = prune(manager)

    assert not any(removed.values())
    rows = list_rows(manager, "--filter=service=back")
    assert sorted((r["Services"], r["Rollbacks"]) for r in rows) == [([], ["back"]), (["back"], [])]
    registry.stop()
    try:
        manager.docker("service", "rollback", "-d", "back")
        wait_until(
            lambda: [c["ImageID"] for c in worker.get("/containers/json")] == [first_id],
            "the first image to run again",
            60,
        )
    finally:
        registry.start()


def test_tag_without_a_digest_is_needed(swarm, registry):
    manager, worker, _ = swarm
    name, image_id = push(registry, "unpinned:1")
    on_worker = f"--constraint=node.hostname=={worker.hostname}"
    create_service(manager, "unpinned", "--no-resolve-image", on_worker, name, *SLEEP)
    wait_for_tasks(manager, "unpinned", 1)
    update(swarm, "unpinned", "--no-resolve-image", "--image=busybox")

    assert prune(manager)[worker.hostname] == set()

    remove_services(swarm)

    assert prune(manager)[worker.hostname] == {image_id}


def test_copies_of_a_loaded_image_go_and_the_original_stays(swarm):
    manager, worker, _ = swarm
    worker.docker("load", stdin=docker_archive([ImageSpec(["mine:1"], list_layers("mine"))]))
    image_id = worker.get("/images/mine:1/json")["Id"]
    create_service(manager, "mine", "--mode=global", "mine:1", *SLEEP)
    wait_for_tasks(manager, "mine", 3)
    (row,) = list_rows(manager, "--filter=reference=mine")
    remove_services(swarm)

    def are_copies_gone():  # the leader releases the kept copies a moment after the service
        prune(manager)
        return all(image_id not in list_ids(host) for host in swarm if host is not worker)

    wait_until(are_copies_gone, "the copies to go", 60)

    assert (row["Name"], row["Digest"], row["Source"]) == ("mine:1", image_id, "local")
    assert (len(row["Nodes"]), row["UserNodes"]) == (3, [worker.hostname])
    assert "mine:1" in worker.get("/images/mine:1/json")["RepoTags"]


def test_images_that_a_deploy_builds_go_with_their_stack(swarm):
    manager = swarm[0]
    before = [list_ids(host) for host in swarm]
    (home(manager) / "Dockerfile").write_text("FROM busybox\nRUN echo built >/version\n")
    web = {"build": ".", "command": SLEEP, "stop_grace_period": "0s", "deploy": {"mode": "global"}}
    (home(manager) / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))
    run(manager, "skep stack deploy -c compose.yaml built")
    (row,) = list_rows(manager, "--filter=service=built_web")

    assert (len(row["Nodes"]), row["UserNodes"]) == (3, [])
    assert not any(prune(manager).values())

    run(manager, "skep stack rm built")
    remove_services(swarm)

    def is_pruned():
        prune(manager)
        return [list_ids(host) for host in swarm] == before

    wait_until(is_pruned, "the built image to go", 60)


def test_unused_image_goes_after_the_age_of_a_reloaded_setting(swarm, registry):
    _, worker, _ = swarm
    (aged, aged_id), (tagged, tagged_id) = push(registry, "aged:1"), push(registry, "tagged:1")
    use_once(swarm, worker, tagged)
    worker.docker("tag", tagged_id, "keep:1")
    worker.docker("rmi", "keep:1")
    use_once(swarm, worker, aged)
    worker.crash()
    worker.start()
    config = {"insecure-registries": [registry.host]}
    settings = json.loads(example("image-cleanup.md", "settings", {"30d": "1s"}))

    reload_daemon(worker, config | settings)
    try:
        wait_until(lambda: aged_id not in list_ids(worker), "the unused image to go", 60)
    finally:
        reload_daemon(worker, config)

    assert tagged_id in list_ids(worker)


def test_low_disk_removes_the_least_recently_used_image_first(swarm, registry):
    small = swarm[2]
    (first, first_id), (second, second_id) = (push(registry, f"lru:{n}", 10) for n in "12")
    for image in (first, second, first):
        use_once(swarm, small, image)

    small.fill_disk()
    try:
        with (small.root / "data" / "filler").open("r+b") as filler:
            filler.truncate(filler.seek(0, 2) - 8 * MIB)
        wait_until(lambda: second_id not in list_ids(small), "the older image to go", 60)
        wait_until(lambda: "low space" in small.log.read_text(), "the log's line")
        assert prune(swarm[0], "--dry-run")[small.hostname] == {first_id}
    finally:
        small.free_disk()


def test_pull_that_fills_the_disk_makes_room(swarm, registry):
    manager, _, small = swarm
    (old, old_id), (new, _) = (push(registry, f"room:{n}", 27) for n in "12")
    use_once(swarm, small, old)

    run_on(manager, small, "room", new)

    assert len(tasks(manager, "room")) == 1
    assert old_id not in list_ids(small)


def list_files(host):
    command = ["find", "images", "layers", "-type", "f"]
    found = subprocess.run(command, cwd=host.root / "data", capture_output=True, check=False)
    return set(found.stdout.splitlines())


@pytest.mark.parametrize("size_mib", [55, 110], ids=["while unpacking", "while downloading"])
def test_full_disk_fails_only_its_own_task_and_leaves_no_files(swarm, registry, size_mib):
    manager, _, small = swarm
    name, _ = push(registry, f"huge:{size_mib}", size_mib)
    before = list_files(small)

    create_service(manager, "huge", "--mode=global", "--restart-condition=none", name, *SLEEP)

    def list_errors():
        rejected = (t for t in tasks(manager, "huge") if t["Status"]["State"] == "rejected")
        return [(task["NodeID"], task["Status"]["Err"]) for task in rejected]

    wait_until(lambda: bool(list_errors()), "a rejected task", 60)
    wait_for_tasks(manager, "huge", 2)
    ((node_id, error),) = list_errors()
    assert node_id == small.info()["NodeID"]
    assert "no space left on device" in error
    assert before
    wait_until(lambda: list_files(small) == before, "the partial files to go")


def test_node_that_is_down_is_named_and_fails_the_commands(swarm, registry):
    manager, worker, small = swarm
    name, image_id = push(registry, "down:1")
    use_once(swarm, small, name)
    worker.crash()
    try:
        wait_for_node_state(manager, worker, "Down")
        listing = finish(start(manager, "skep image ls"), exit_code=1)
        pruning = finish(start(manager, "skep image prune"), exit_code=1)
        only_small = run(manager, f"skep image ls -q --node {small.hostname}")
        unknown = finish(start(manager, "skep image prune --node nowhere"), exit_code=1)
    finally:
        worker.start()

    assert "busybox:latest" in listing
    assert f"the list lacks the images of {worker.hostname} (it is down)" in listing
    assert f"unneeded images may remain on {worker.hostname} (it is down)" in pruning
    assert image_id not in list_ids(small)
    assert set(only_small.split()) == list_ids(small)
    assert "node nowhere not found" in unknown


def test_scopes_list_and_prune_only_their_own_images(swarm, registry):
    manager, worker, _ = swarm
    names = ("shop", "blog")
    policy = AccessPolicy(
        Scopes=[AccessScope(Name=name) for name in names],
        Grants=[
            *(Grant(User=name, Role="deployer", Scope=name) for name in names),
            Grant(User="viewer", Role="viewer", Scope="shop"),
        ],
    )
    apply_policy(manager, policy)
    try:
        users, ids = {name: log_in(manager, name) for name in (*names, "viewer")}, {}
        for name in names:
            image, ids[name] = push(registry, f"{name}:1")
            users[name].docker(
                *("service", "create", "-d", f"--name={name}_web", "--stop-grace-period=0s"),
                f"--label=com.docker.stack.namespace={name}",
                *(f"--constraint=node.hostname=={worker.hostname}", image, *SLEEP),
            )
            wait_for_tasks(manager, f"{name}_web", 1)
        template = "{{.Name}} {{.Services}}"
        listing = users["viewer"].skep("image", "ls", "--format", template).stdout
        remove_services(swarm)

        refused = users["viewer"].skep("image", "prune", check=False)
        users["shop"].skep("image", "prune")

        assert listing == f"{registry.host}/shop [shop_web]\n"
        assert "lacks the right 'delete image'" in refused.stderr
        assert [ids[name] in list_ids(worker) for name in names] == [False, True]
        audit = manager.skep("audit", "--user=shop", "--operation=ClusterImagePrune")
        assert "images=1" in audit
    finally:
        call_as_root(manager, "DELETE", "/cluster/access")
