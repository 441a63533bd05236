"""Images and builds of two scopes on one cluster, with the real docker command and buildx."""

import base64
import json
import re
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Entitlement, Grant
from tests.integration.cluster.access import UserClient, apply_policy, call_as_root, log_in
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.markers import (
    MARKER,
    SECRET_NAME,
    create_marked_objects,
    read_everything,
)
from tests.integration.cluster.services import tasks, wait_for_tasks
from tests.integration.node.images import ImageFile, busybox_layer, make_layer
from tests.integration.node.registry import BINARY, htpasswd_auth
from tests.manual.pages import example
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.trust_policies import policy
from tests.support.waiting import wait_until

pytestmark = [needs_plugins, pytest.mark.skipif(BINARY is None, reason="needs docker-registry")]
HOSTS = 2
HAS_TLS = True
CACHED_BUILD = """FROM busybox
RUN --mount=type=cache,target=/c echo found:$(ls /c): && touch /c/secret
RUN cat /proc/sys/kernel/random/uuid >/uuid
"""


@dataclass(frozen=True)
class Users:
    """Deployers of shop and blog, who may use the manager; of lab, who may not; and a viewer."""

    shop: UserClient
    blog: UserClient
    lab: UserClient
    viewer: UserClient


@pytest.fixture(scope="module")
def registry(swarm, tmp_path_factory):
    auth = htpasswd_auth(tmp_path_factory.mktemp("auth"), "ann", "secret")
    with run_lan_registry(
        swarm, auth, f"Basic {base64.b64encode(b'ann:secret').decode()}"
    ) as server:
        yield server


@pytest.fixture(scope="module")
def users(swarm, registry):
    scopes = [
        AccessScope(Name="shop", Managers=True, Images=[f"{registry.host}/shop/*"]),
        AccessScope(Name="blog", Managers=True),
        AccessScope(Name="lab"),
    ]
    grants = [
        Grant(User="shop", Role="deployer", Scope="shop"),
        Grant(User="blog", Role="deployer", Scope="blog"),
        Grant(User="lab", Role="deployer", Scope="lab", Entitlements=[Entitlement.HOST_NAMESPACES]),
        Grant(User="viewer", Role="viewer", Scope="shop"),
    ]
    apply_policy(swarm[0], AccessPolicy(Scopes=scopes, Grants=grants))
    clients = [log_in(swarm[0], grant.User) for grant in grants]
    for client in clients:
        (client.config_dir / "cli-plugins").symlink_to(CONFIGS[0] / "cli-plugins")
    clients[0].docker("login", "-u", "ann", "--password-stdin", registry.host, stdin="secret")
    return Users(*clients)


def build(user, directory: Path, dockerfile, *arguments, is_classic=False, **options):
    (directory / "Dockerfile").write_text(dockerfile)
    command = ("env", f"DOCKER_BUILDKIT={int(not is_classic)}", "BUILDKIT_PROGRESS=plain", "docker")
    return user.run(*command, "build", *arguments, str(directory), **options)


def assert_refused(result, text):
    assert result.returncode != 0, result.stdout
    assert text in result.stderr


def list_images(user):
    return set(user.docker("images", "--format", "{{.Repository}}:{{.Tag}}").stdout.split())


def test_deployer_builds_runs_and_pushes_as_the_manual_says(swarm, users, registry, tmp_path):
    (tmp_path / "Dockerfile").write_text('FROM busybox\nRUN echo built >/f\nCMD ["cat", "/f"]\n')
    script = example("scope-images.md", "build").replace("registry.example.com", registry.host)

    result = users.shop.run("sh", "-ec", f"cd {tmp_path}\n{script}")

    assert "built" in result.stdout.splitlines()
    assert "shop-api:1" in list_images(users.viewer)
    assert list_images(users.blog) == {"busybox:latest"}
    assert "scope.invalid/shop/docker.io/library/shop-api" in swarm[0].docker("images").stdout
    # The docker command would round `--until=0s` down to a whole second.
    events = ("events", "--since=0", f"--until={time.time():.9f}", "--filter=type=image")
    assert "shop-api:1" in users.shop.docker(*events).stdout
    assert "shop-api" not in users.blog.docker(*events).stdout


def test_private_image_is_not_free_for_another_scope(swarm, users, registry, tmp_path):
    layers = [busybox_layer(), make_layer([ImageFile("f", b"private")])]
    image_id = registry.local.push("private", "1", layers).config
    name = f"{registry.host}/private:1"
    assert users.shop.docker("run", "--rm", name, "cat", "/f").stdout == "private"
    blog, no_login = users.blog, "no basic auth credentials"

    assert_refused(blog.docker("run", "--rm", name, check=False), no_login)
    assert_refused(blog.docker("create", "--pull=never", image_id, check=False), "No such image")
    mount = f"--mount=type=image,source={name},target=/m"
    assert_refused(blog.docker("create", mount, "busybox", check=False), "No such image")
    assert_refused(build(blog, tmp_path, f"FROM {name}\n", check=False), no_login)
    for path in "json", "history", "get":
        assert blog.request("GET", f"/images/{image_id}/{path}")[0] == 404
    assert image_id not in json.dumps(blog.request("GET", "/system/df")[1])
    assert image_id in json.dumps(users.shop.request("GET", "/system/df")[1])

    for user, service in (users.shop, "shop_job"), (blog, "blog_job"):
        user.docker(
            "service", "create", "--detach", "--no-resolve-image", "--restart-condition=none",
            "--constraint=node.role==manager", "--name", service, name, "true",
        )  # fmt: skip
    wait_until(
        lambda: "Complete" in swarm[0].docker("service", "ps", "shop_job").stdout, "the task"
    )
    tasks = ("service", "ps", "--no-trunc", "blog_job")
    wait_until(lambda: no_login in swarm[0].docker(*tasks).stdout, "the task's rejection")
    swarm[0].docker("service", "rm", "shop_job", "blog_job")


def test_names_of_others_cannot_be_written_or_removed(users, tmp_path):
    blog = users.blog
    container = blog.docker("create", "busybox").stdout.strip()

    for command in (
        ("tag", "busybox", "shop-api:1"),
        ("commit", container, "busybox"),
        ("rmi", "--force", "busybox"),
    ):
        assert_refused(blog.docker(*command, check=False), "all-images")
    for is_classic in False, True:
        result = build(
            blog, tmp_path, "FROM busybox\n", "-tbusybox", is_classic=is_classic, check=False
        )
        assert_refused(result, "all-images")
    assert_refused(users.shop.docker("commit", container, check=False), "'export container'")
    blog.docker("commit", container, "blog:1")
    blog.docker("rm", container)
    blog.docker("image", "prune", "--all", "--force")
    assert list_images(blog) == {"busybox:latest"}


def test_each_scope_has_its_own_build_cache_and_history(swarm, users, tmp_path):
    def count_cached(user):
        return len(user.request("GET", "/v1.47/system/df")[1]["BuildCache"])

    first = build(users.shop, tmp_path, CACHED_BUILD)
    second = build(users.blog, tmp_path, CACHED_BUILD)

    assert ["found::" in result.stderr for result in (first, second)] == [True, True]
    histories = [
        set(
            re.findall(
                r'"ref":"([^"]+)"', user.docker("buildx", "history", "ls", "--format=json").stdout
            )
        )
        for user in (users.shop, users.blog, users.viewer)
    ]
    assert all(histories)
    assert histories[0].isdisjoint(histories[1])
    assert histories[2] == histories[0]
    users.blog.docker("builder", "prune", "--all", "--force")
    assert count_cached(users.blog) == 0

    swarm[0].stop()
    swarm[0].start()
    wait_until(lambda: users.shop.docker("version", check=False).returncode == 0, "the daemon")
    assert "found::" not in build(users.shop, tmp_path, CACHED_BUILD).stderr
    swarm[0].docker("builder", "prune", "--all", "--force")
    assert count_cached(users.shop) == 0


def test_scope_exports_and_imports_a_build_cache(users, registry, tmp_path):
    cache = f"type=registry,ref={registry.host}/shop/cache"
    dockerfile = (
        "FROM busybox AS a\nRUN echo ran:$((1+1)) | tee /f\nFROM busybox\nCOPY --from=a /f /\n"
    )
    first = build(users.shop, tmp_path, dockerfile, f"--cache-to={cache},mode=max")
    users.shop.docker("builder", "prune", "--all", "--force")

    second = build(users.shop, tmp_path, dockerfile, f"--cache-from={cache}")
    foreign = build(users.blog, tmp_path, dockerfile, f"--cache-from={cache}")

    assert ["ran:2" in result.stderr for result in (first, second, foreign)] == [True, False, True]


@pytest.mark.parametrize(
    ("instruction", "flag", "entitlement"),
    [
        ("RUN --security=insecure true", "--allow=security.insecure", "privileged"),
        ("RUN --network=host true", "--allow=network.host", "host-namespaces"),
        ("RUN true", "--cgroup-parent=/x", "no-limits"),
        ("ADD http://{registry}/v2/ /f", "--quiet", "daemon-requests"),
    ],
)
def test_build_needs_entitlements(users, registry, tmp_path, instruction, flag, entitlement):
    dockerfile = f"FROM busybox\n{instruction.format(registry=registry.host)}\n"

    result = build(users.blog, tmp_path, dockerfile, flag, check=False)

    assert_refused(result, f"lacks the entitlement '{entitlement}'")


def test_classic_build_needs_entitlements(users, registry):
    for query, entitlement in (
        ("networkmode=host", "host-namespaces"),
        ("ulimits=[%7B%22Name%22:%22nofile%22,%22Hard%22:-1%7D]", "no-limits"),
        (f"remote=http://{registry.host}/v2/", "daemon-requests"),
    ):
        status, body = users.blog.request("POST", f"/build?{query}")

        assert (status, f"'{entitlement}'" in body["message"]) == (403, True), body


def test_steps_run_on_the_networks_of_their_scope(swarm, users, tmp_path):
    users.shop.docker("network", "create", "shop_net")
    dockerfile = "FROM busybox\nRUN ip route\n"

    own = build(users.blog, tmp_path, dockerfile)
    foreign = build(
        users.blog, tmp_path, dockerfile, "--network=shop_net", is_classic=True, check=False
    )

    subnet = swarm[0].docker(
        "network", "inspect", "blog.bridge", "-f{{(index .IPAM.Config 0).Subnet}}"
    )
    assert subnet.stdout.strip() in own.stderr
    assert_refused(foreign, "'use network'")
    build(users.shop, tmp_path, dockerfile, "--network=shop_net", is_classic=True)


def test_build_runs_only_on_the_nodes_of_its_scope(swarm, users, tmp_path):
    dockerfile = "FROM busybox\nRUN true\n"

    assert_refused(build(users.lab, tmp_path, dockerfile, check=False), "allow no builds")
    build(users.lab, tmp_path, dockerfile, "--network=host", host=swarm[1])


def test_viewer_cannot_build(users, tmp_path):
    result = build(users.viewer, tmp_path, "FROM busybox\n", check=False)

    # The client reports the first refusal: that of its session, or of a call inside /grpc.
    assert re.search("received 403|build' in any scope", result.stderr), result.stderr
    for path in "/build", "/session":
        assert users.viewer.request("POST", path)[0] == 403


def test_compose_builds_its_project(users, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY compose.yaml /\n")
    (tmp_path / "compose.yaml").write_text("name: blog\nservices: {web: {build: .}}\n")

    users.blog.docker("compose", "--project-directory", str(tmp_path), "build")

    assert "blog-web:latest" in list_images(users.blog)
    users.blog.docker("rmi", "blog-web")


def test_scope_sees_the_events_of_its_untrusted_images(swarm, users, registry):
    image = f"{registry.host}/shop/unsigned:1"
    registry.local.push("shop/unsigned", "1", [busybox_layer()])
    call_as_root(swarm[0], "POST", "/cluster/trust", policy({f"{registry.host}/*": "warn release"}))

    def list_events(user):
        filters = ("--filter=type=image", "--filter=event=untrusted")
        return user.docker("events", "--since=0", "--until=0s", *filters).stdout

    try:
        run = ("run", "--rm", image, "true")
        wait_until(lambda: "warns of image" in users.shop.docker(*run).stderr, "the trust policy")
        wait_until(lambda: image in list_events(users.viewer), "the event")
        assert list_events(users.blog) == ""
    finally:
        call_as_root(swarm[0], "DELETE", "/cluster/trust")


def test_no_response_to_a_viewer_has_a_marker_of_the_scope(users, tmp_path):
    refs = create_marked_objects(users.shop, tmp_path)

    for_deployer = read_everything(users.shop, refs)
    for_viewer = read_everything(users.viewer, refs)

    leaks = {
        name: re.findall(f".{{0,80}}(?:{MARKER}|{SECRET_NAME})", text)[:3]
        for name, text in for_viewer.items()
        if MARKER in text or SECRET_NAME in text
    }
    assert leaks == {}
    assert SECRET_NAME in for_deployer["ClusterOverview"]
    assert {name for name, text in for_deployer.items() if MARKER in text} >= {
        *("ContainerChanges", "ContainerInspect", "ContainerList", "ContainerTop", "ExecInspect"),
        *("ImageHistory", "ImageInspect", "ImageList", "NetworkList", "VolumeList", "ConfigList"),
        *("ServiceDiff", "ServiceList", "RevisionList", "TaskList", "SystemDataUsage"),
        *("SystemEvents", "ClusterEventStream", "buildx du", "buildx history inspect"),
        *("VolumeOperationList", "VolumeOperationInspect"),
    }


def create_on(user, host, name, image, *options):
    constraint = f"node.hostname=={host.hostname}"
    flags = (
        "-d",
        "--restart-condition",
        "none",
        "--stop-grace-period",
        "0s",
        "--constraint",
        constraint,
    )
    return user.docker(
        "service", "create", "--name", name, *flags, *options, image, "sleep", "3600"
    )


def wait_until_rejected(manager, name):
    wait_until(
        lambda: [t["Status"]["State"] for t in tasks(manager, name)] == ["rejected"],
        "the rejection",
        40,
    )


def test_built_image_reaches_other_nodes_only_for_its_scope(swarm, users, tmp_path):
    manager, worker = swarm
    build(users.shop, tmp_path, "FROM busybox\nRUN echo peers >/f\n", "-t", "shop-peers:1")
    image_id = users.shop.docker("image", "inspect", "-f", "{{.Id}}", "shop-peers:1").stdout.strip()

    own = create_on(users.shop, worker, "shop_peers", "shop-peers:1")
    wait_for_tasks(manager, "shop_peers", 1)
    by_name = create_on(users.blog, worker, "blog_name", "shop-peers:1")
    by_digest = create_on(users.blog, worker, "blog_digest", f"shop-peers:1@{image_id}")

    assert own.stderr == ""
    assert "could not be accessed" in by_name.stderr
    assert "could not be accessed" in by_digest.stderr
    wait_until_rejected(manager, "blog_digest")
    names = worker.get(f"/images/{image_id}/json")["RepoTags"]
    assert [name.split("/")[:2] for name in names] == [["scope.invalid", "shop"]]
    manager.docker("service", "rm", "shop_peers", "blog_name", "blog_digest")


def test_image_from_a_private_registry_stays_private_on_a_peer(swarm, users, registry):
    manager, worker = swarm
    layers = [busybox_layer(), make_layer([ImageFile("private", b"from a peer")])]
    name = (
        f"{registry.host}/private/peer@{registry.local.push('private/peer', '1', layers).manifest}"
    )
    manager.docker("login", "-u", "ann", "--password-stdin", registry.host, stdin=b"secret")
    manager.docker("pull", name)
    manager.docker("logout", registry.host)

    create_on(manager, worker, "admin_peer", name)
    wait_for_tasks(manager, "admin_peer", 1)
    create_on(users.blog, worker, "blog_peer", name)

    wait_until_rejected(manager, "blog_peer")
    manager.docker("service", "rm", "admin_peer", "blog_peer")
