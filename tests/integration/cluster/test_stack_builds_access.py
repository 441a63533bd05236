"""A deploy's builds over TLS: scopes, registries, remote contexts, platforms and older levels."""

import base64
import hashlib
import json
import stat
import subprocess

import pytest

from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.deploys.stack_builds import (
    BuildSettings,
    BuildStart,
    ContextEntry,
    LocalContext,
)
from skep.client.builds.session import BuildSession
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.access import apply_policy, log_in
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.node.images import BUSYBOX, busybox_layer
from tests.integration.node.registry import BINARY, htpasswd_auth
from tests.manual import shell

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
HAS_TLS = True
DOCKERFILE = 'FROM busybox\nCOPY f /f\nSTOPSIGNAL KILL\nCMD ["sleep", "infinity"]'


@pytest.fixture(scope="module")
def registry(swarm, tmp_path_factory):
    auth = htpasswd_auth(tmp_path_factory.mktemp("auth"), "ann", "secret")
    authorization = f"Basic {base64.b64encode(b'ann:secret').decode()}"
    with run_lan_registry(swarm, auth, authorization) as server:
        server.local.push("base", "1", [busybox_layer()], config={"Env": ["PATH=/bin"]})
        yield server


@pytest.fixture(scope="module")
def users(swarm):
    """Provide deployers of two scopes that may not use the manager, and a viewer."""
    roles = {"shop": ("deployer", "shop"), "blog": ("deployer", "blog"), "vi": ("viewer", "shop")}
    grants = [Grant(User=user, Role=role, Scope=scope) for user, (role, scope) in roles.items()]
    scopes = [AccessScope(Name="shop"), AccessScope(Name="blog")]
    apply_policy(swarm[0], AccessPolicy(Scopes=scopes, Grants=grants))
    return {user: log_in(swarm[0], user) for user in roles}


def write(directory, service, dockerfile=DOCKERFILE):
    (directory / "Dockerfile").write_text(dockerfile)
    (directory / "f").write_text("content")
    (directory / "compose.yaml").write_text(f"services: {{web: {{{service}}}}}")
    return str(directory / "compose.yaml")


def test_scope_builds_on_a_worker_and_shares_no_files(swarm, users, tmp_path):
    deploy = ("stack", "deploy", "-d", "-c", write(tmp_path, "build: ., deploy: {mode: global}"))

    outputs = [users[name].skep(*deploy, name).stdout for name in ("shop", "blog")]

    for output in outputs:
        assert "sending 1 of 1 files" in output
        assert f" on {swarm[0].hostname}:" not in output
    wait_for_tasks(swarm[0], "shop_web", 2)
    assert "Building" not in users["shop"].skep(*deploy, "--queue", "shop").stdout
    assert "shop-web" in swarm[0].skep("audit", "--format", "json")


def test_scope_builds_on_the_image_of_its_own_service(users, tmp_path):
    file = write(tmp_path, "", f"{DOCKERFILE}\nLABEL test={tmp_path}")
    (tmp_path / "compose.yaml").write_text("""services:
  base: {build: ., profiles: [build]}
  app:
    build: {dockerfile_inline: "FROM blog-base\\nRUN grep content /f"}
    deploy: {replicas: 0}""")

    deploy = ("stack", "deploy", "--queue", "-c", file, "blog")
    # The stack may be an earlier test's, and so another project's.
    plan = users["blog"].skep("stack", "plan", "--format=json", "-c", file, "blog").stdout
    accepted = [f"--accept={h['Name']}" for h in json.loads(plan)["Hazards"] if h.get("Name")]

    output = users["blog"].skep(*deploy, *accepted).stdout

    assert "Built blog-app" in output


def test_foreign_name_and_host_network_are_refused(users, tmp_path):
    for service, error in (
        ("build: ., image: blog-web, pull_policy: build", "the image name blog-web"),
        ("build: {network: host}", "host-namespaces"),
    ):
        file = write(tmp_path, f"{service}, deploy: {{mode: global}}")
        deploy = ("stack", "deploy", "--replace", "-c", file, "shop")
        result = users["shop"].skep(*deploy, check=False)

        assert (result.returncode, "sending" in result.stdout) == (1, False)
        assert error in result.stderr


def test_base_image_is_pulled_with_the_credentials_of_docker_login(swarm, registry, tmp_path):
    file = write(tmp_path, "build: ., deploy: {replicas: 0}", f"FROM {registry.host}/base:1")
    deploy = f"skep stack deploy -c {file} private"
    assert "failed, so nothing changed" in shell.run(swarm[0], deploy, exit_code=1)

    login = f"echo secret | docker login -u ann --password-stdin {registry.host}"

    assert "Built private-web" in shell.run(swarm[0], f"{login}; {deploy}")


def test_failed_build_names_the_node_that_has_its_base_image(swarm, tmp_path):
    base = "localhost:1/own-base:1"
    shell.run(swarm[1], f"echo FROM busybox | docker build -t {base} -")
    file = write(tmp_path, "build: ., deploy: {replicas: 0}", f"FROM {base}")

    output = shell.run(swarm[0], f"skep stack deploy -c {file} based", exit_code=1)

    assert f"{base} is on {swarm[1].hostname}, but" in output


def test_image_of_a_registry_wins_unless_a_build_is_demanded(swarm, registry, tmp_path):
    service = f"build: ., image: '{registry.host}/base:${{TAG}}', deploy: {{replicas: 0}}"
    login = f"echo secret | docker login -u ann --password-stdin {registry.host}"
    plan = f"skep stack plan --with-registry-auth -c {write(tmp_path, service)} both"

    taken = shell.run(swarm[0], f"{login}; TAG=1 {plan}")

    assert f"Not building {registry.host}/base:1, since it comes from its registry" in taken
    assert "* build" not in taken
    assert "* build" in shell.run(swarm[0], f"TAG=1 {plan} --build")
    assert "* build" in shell.run(swarm[0], f"TAG=2 {plan}")


def test_older_level_ignores_the_build_of_a_named_image(swarm, tmp_path):
    file = write(tmp_path, "build: ., image: old, deploy: {replicas: 0}")
    deploy = f"skep stack deploy --resolve-image never -c {file} old"
    swarm[0].skep("compatibility", "set", "0.3.0")
    try:
        assert "build: ignored: a deploy builds nothing" in shell.run(swarm[0], deploy)
        assert "Built old" in shell.run(swarm[0], f"{deploy} --build")
        assert "has no changes" in shell.run(swarm[0], f"{deploy} --build")
    finally:
        swarm[0].skep("compatibility", "set", NEWEST_LEVEL)


def test_git_context_is_built_again_after_a_commit(swarm, tmp_path):
    address, enter = swarm[0].network.add_server_address()
    repository = tmp_path / "app.git"
    repository.mkdir()
    write(repository, "")
    commit = f"git -C {repository} -c user.name=a -c user.email=a@example.com commit -qam 1"
    shell.run(swarm[0], f"git init -qb main {repository}; git -C {repository} add .; {commit}")
    file = write(tmp_path, f"build: 'git://{address}/app.git#main', deploy: {{replicas: 0}}")
    deploy = f"skep stack deploy -c {file} remote"
    program = shell.run(swarm[0], "git --exec-path").strip() + "/git-daemon"
    command = [*enter, program, "--verbose", "--export-all", f"--base-path={tmp_path}"]
    with subprocess.Popen([*command, f"--listen={address}"], stderr=subprocess.PIPE) as server:
        try:
            assert b"Ready" in server.stderr.readline()
            assert "+ service remote_web" in shell.run(swarm[0], deploy)
            assert "has no changes" in shell.run(swarm[0], deploy)
            assert "image: " in shell.run(swarm[0], f"echo 2 > {repository}/f; {commit}; {deploy}")
        finally:
            server.kill()


def test_index_of_several_platforms_runs_on_other_nodes(swarm, tmp_path):
    size = (tmp_path / "sleep").write_bytes(BUSYBOX.read_bytes())
    digest = hashlib.sha256(BUSYBOX.read_bytes()).digest()
    start = BuildStart(
        Settings=BuildSettings(),
        Platforms=["linux/amd64", "linux/arm64"],
        Dockerfile=b'FROM scratch\nCOPY sleep /\nSTOPSIGNAL KILL\nCMD ["/sleep", "1000"]',
        Contexts=[
            LocalContext("context", [ContextEntry(b"sleep", stat.S_IFREG | 0o755, size, 0, digest)])
        ],
        Secrets={},
    )
    session = BuildSession(connect_socket(swarm[0].socket), lambda _: None, lambda _: None)

    result = session.run("", ["mixed"], start, [str(tmp_path)])

    create = ("service", "create", "-d", "--no-resolve-image", "--name=mixed", "--mode=global")
    swarm[0].docker(*create, f"mixed:latest@{result.Digest}")
    wait_for_tasks(swarm[0], "mixed", 3)


def test_base_of_several_platforms_is_pinned_and_reused_only_if_complete(swarm):
    session = BuildSession(connect_socket(swarm[0].socket), lambda _: None, lambda _: None)

    def build(dockerfile, architectures=("amd64", "arm64"), **options):
        platforms = [f"linux/{name}" for name in architectures]
        start = BuildStart(
            Settings=BuildSettings(),
            Platforms=platforms,
            Dockerfile=dockerfile,
            Contexts=[],
            Secrets={},
            **options,
        )
        return f"layered@{session.run('', ['layered'], start, []).Digest}"

    source = b"FROM scratch\nARG TARGETARCH\nWORKDIR /$TARGETARCH"
    base = build(source)
    user = b"FROM scratch\nARG TARGETARCH\nCOPY --from=base /$TARGETARCH /own"

    assert build(user, Images={"docker.io/library/base:latest": base}) != base
    assert build(b"not a Dockerfile", Reuse=base) == base
    assert build(source, ("amd64", "s390x"), Reuse=base) != base
