"""A cluster with scopes goes into a repository, and a new node restores it, or stays as it was."""

import re
import secrets
import subprocess

import msgspec
import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.data.cluster_backups import RepositoryRestoreRequest, RestoreEvent
from tests.integration.cluster.access import add_tls_ports, apply_policy, log_in
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.images import SLEEP, get_image, list_layers, load
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.registry import BINARY
from tests.manual import shell
from tests.support.s3_server import run_s3

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")

BACK_UP = "skep cluster backup --repository backups"
RESTORE = "skep cluster restore --repository-file"


def new_key():
    return f"SKEPBACKUP-1-{secrets.token_urlsafe(32)}"


def load_two_platforms(host):
    with run_lan_registry([host]) as registry:
        images = {
            name: registry.local.push("multi", name, list_layers(name), architecture=name)
            for name in ("amd64", "arm64")
        }
        registry.local.push_index("multi", "1", images)
        for name in images:
            host.docker("pull", "--platform", f"linux/{name}", f"{registry.host}/multi:1")
        host.docker("tag", f"{registry.host}/multi:1", "multi:1")


def create_teams(manager):
    """Let the scope `shop` run an image of its own; return a user of each scope."""
    scopes = [AccessScope(Name=name, Managers=True) for name in ("shop", "blog")]
    grants = [Grant(User=scope.Name, Role="deployer", Scope=scope.Name) for scope in scopes]
    apply_policy(manager, AccessPolicy(Scopes=scopes, Grants=grants))
    shop, blog = log_in(manager, "shop"), log_in(manager, "blog")
    dockerfile = "FROM busybox\nRUN echo shop >/version\n"
    shop.run("env", "DOCKER_BUILDKIT=0", "docker", "build", "-t", "shop_app", "-", stdin=dockerfile)
    shop.docker("service", "create", "-d", "--name", "shop_app", "shop_app", *SLEEP)
    return shop, blog


def describe_machine(host):
    files = [path for path in (host.root / "data").glob("[ilrs]*/**/*") if path.is_file()]
    return host.info()["LocalNodeState"], host.get("/images/json"), sorted(files)


def list_snapshots(s3, content):
    listing = s3.run_restic("snapshots", "--no-lock", "--compact", f"--tag=skep.content={content}")
    return re.findall(r"^[0-9a-f]{8}\b", listing, re.MULTILINE)


@pytest.mark.timeout(600)
def test_images_keep_their_platforms_and_scopes_and_a_failed_restore_leaves_nothing():
    with hosts_on_a_lan(3) as hosts, run_s3(hosts[0].network) as s3:
        manager, worker, fresh = hosts
        add_tls_ports(hosts)
        create_swarm([manager, worker], managers=1)
        start_all([fresh])
        load_busybox([manager])
        load_two_platforms(worker)
        create_service(manager, "multi", "multi:1", *SLEEP)
        manager.docker("swarm", "update", "--autolock")
        shop, blog = create_teams(manager)
        secret = s3.build_secret(SKEP_CLUSTER_KEY=new_key())
        manager.docker("secret", "create", "backups", "-", stdin=secret.encode())
        files = {
            "good": secret,
            "wrong-key": s3.build_secret(SKEP_CLUSTER_KEY=new_key()),
            "empty": s3.build_secret("empty", SKEP_CLUSTER_KEY=new_key()),
        }
        for name, content in files.items():
            (shell.home(fresh) / name).write_text(content)

        assert shop.skep("cluster", "backup", "--repository=backups", check=False).returncode == 1
        assert "with 3 local images" in shell.run(manager, BACK_UP)
        verified = shell.run(fresh, "skep cluster verify --repository-file good")
        first_time = re.search(r"The backup of (\S+) can be restored", verified)[1]
        first_images = list_snapshots(s3, "image")
        load(worker, "zebra:1", "later")
        create_service(manager, "zebra", "zebra:1", *SLEEP)
        assert "with 4 local images" in shell.run(manager, BACK_UP)
        [new_image] = {*list_snapshots(s3, "image")} - {*first_images}
        listing = s3.run_restic("snapshots", "--no-lock", "--json")
        sequences = re.findall(r"skep\.sequence=(\d+)", listing)
        assert len({*sequences}) == 2
        s3.run_restic("forget", new_image)
        s3.restart()
        pinned = {name: get_image(manager, name) for name in ("multi", "shop_app")}
        for host in (manager, worker):
            host.kill_processes()

        before = describe_machine(fresh)
        assert "this is not its key" in shell.run(fresh, f"{RESTORE} wrong-key", exit_code=1)
        assert "no repository" in shell.run(fresh, f"{RESTORE} empty", exit_code=1)
        assert "cannot read the image zebra@" in shell.run(fresh, f"{RESTORE} good", exit_code=1)
        assert describe_machine(fresh) == before
        output = shell.run(fresh, f"{RESTORE} good --at {first_time}")

        assert "The swarm is autolocked" in output
        assert sorted(service["Spec"]["Name"] for service in fresh.get("/services")) == [*pinned]
        for name in pinned:
            wait_for_tasks(fresh, name, 1)
        manifests = fresh.get(f"/images/{pinned['multi']}/json?manifests=1")["Manifests"]
        assert [manifest["Available"] for manifest in manifests] == [True, True]
        image_id = pinned["shop_app"].partition("@")[2]
        for path in (f"/images/{image_id}/json", "/images/shop_app:latest/json"):
            assert [user.request("GET", path, host=fresh)[0] for user in (shop, blog)] == [200, 404]
        assert "already part of a swarm" in shell.run(fresh, f"{RESTORE} good", exit_code=1)


@pytest.mark.timeout(300)
def test_restored_policy_does_not_end_the_restore_of_a_user_other_than_root():
    with hosts_on_a_lan(2) as (manager, fresh), run_s3(manager.network) as s3:
        create_swarm([manager], managers=1)
        start_all([fresh])
        grant = Grant(User="unix:nobody", Role="admin", Scope="*")
        apply_policy(manager, AccessPolicy(Grants=[grant]))
        secret = s3.build_secret(SKEP_CLUSTER_KEY=new_key())
        manager.docker("secret", "create", "backups", "-", stdin=secret.encode())
        shell.run(manager, BACK_UP)
        manager.kill_processes()
        fresh.root.chmod(0o711)
        request = msgspec.json.encode(RepositoryRestoreRequest(Repository=secret.encode()))

        events = call_as_nobody(fresh, "/cluster/restore-repository", "--json", request)

        result = msgspec.json.decode(events.splitlines()[-1], type=RestoreEvent).Result
        assert result.ClusterID == msgspec.json.decode(call_as_nobody(fresh, "/swarm"))["ID"]


def call_as_nobody(host, path, *options):
    command = ["curl", "-fsS", "--unix-socket", host.socket, *options, f"http://localhost{path}"]
    return subprocess.check_output(command, user="nobody", group=host.socket.stat().st_gid, env={})
