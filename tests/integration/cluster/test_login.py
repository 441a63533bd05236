"""Logins on two managers and a worker: the manual, revocation, forged headers, ssh, dashboard."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import signal
import ssl
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from skep.api.access.failures import BURST
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.pki.certificates import new_csr
from skep.pki.keys import new_key
from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.access import (
    SKEP,
    TLS_PORT,
    add_tls_ports,
    apply_policy,
    call_as_root,
    connect,
    create_token,
    get_ca_file,
    log_in,
    request_over_tls,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.sshd import SSHD, serve_ssh
from tests.integration.cluster.swarm import create_swarm
from tests.manual import shell
from tests.manual.pages import example
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.hosted_dashboard import PageClient
from tests.support.waiting import TIMEOUT_SCALE, wait_until

POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop")], Grants=[Grant(Group="shop", Role="deployer", Scope="shop")]
)
FORGED = {"Skep-Principal": encode_principal(SYSTEM), "Skep-Author": "root@forged"}


@pytest.fixture(scope="module")
def swarm() -> Iterator[Cluster]:
    """Provide a leader, a follower that is set up as in the manual, and a worker with a task."""
    with hosts_on_a_lan(3) as hosts:
        leader, follower, worker = hosts
        flags = follower.flags
        add_tls_ports(hosts)
        paths = {"/etc/skep": str(follower.root)}
        settings = json.loads(example("tls.md", "daemon", paths))
        settings |= json.loads(example("dashboard-hosting.md", "daemon"))
        worker.flags = (*worker.flags, "--dashboard")
        follower.flags = (*flags, "--host", settings.pop("hosts")[1])
        (follower.root / "daemon.json").write_text(json.dumps(settings))
        create_swarm(hosts, managers=2, heartbeat="5s")
        load_busybox([worker])
        apply_policy(leader, POLICY)
        create_service(
            leader, "shop_web", "--no-resolve-image", "--label=com.docker.stack.namespace=shop",
            "--constraint=node.role==worker", "busybox", "sh", "-c", "echo up; exec sleep 1d",
        )  # fmt: skip
        yield hosts


@pytest.fixture(scope="module")
def container(swarm: Cluster) -> str:
    [task] = wait_for_tasks(swarm[0], "shop_web", 1)
    return str(task["Status"]["ContainerStatus"]["ContainerID"])


def run_on_laptop(host: Host, commands: str) -> str:
    """Run commands in a shell that has no daemon of its own."""
    shutil.copy(get_ca_file(host), shell.home(host))
    setup = (
        "rm /run/skep.sock; export DOCKER_CONFIG=$PWD/laptop no_proxy='*'\n"
        "unset DOCKER_HOST REQUESTS_CA_BUNDLE CURL_CA_BUNDLE\n"  # these two override docker-py's CA
    )
    return shell.run(host, setup + commands)


def test_manual_adds_a_user_who_logs_in_and_out(swarm: Cluster, container: str) -> None:
    _, follower, worker = swarm
    shell.run(follower, example("use-a-laptop.md", "add-user"))

    login = example("use-a-laptop.md", "login", {"node1": f"{follower.address} --tlscacert ca.pem"})
    output = run_on_laptop(follower, login)
    listing = run_on_laptop(
        follower, example("use-a-laptop.md", "worker", {"node3": worker.address})
    )
    variables = example(
        "login.md", "worker-variables", {"192.0.2.13": worker.address, "node3": worker.address}
    )
    assert container[:12] in run_on_laptop(follower, variables)
    run_on_laptop(follower, example("use-a-laptop.md", "logout"))

    assert ("shop_web" in output, "alice" in output, container[:12] in listing) == (True,) * 3
    assert run_on_laptop(follower, "docker context ls -q") == "default\n"
    assert swarm[0].get("/cluster/access/credentials?user=alice") == []


def test_renewal_and_logout_include_the_context_of_a_worker(swarm: Cluster) -> None:
    _, follower, worker = swarm
    shell.run(follower, "skep user create wes --group shop; skep token create --user wes > wes")
    commands = f"""
        skep login {follower.address} --tlscacert ca.pem --context wes --token-stdin \\
            --worker {worker.address} < wes
        export DOCKER_CONTEXT=wes-{worker.address}
        skep login --token-stdin < wes
        echo "certificates: $(sha256sum laptop/contexts/tls/*/*/cert.pem | cut -c-64 | uniq -c)"
        echo "node: $(docker info --format '{{{{.Name}}}}')"
        skep logout
        echo "left: $(DOCKER_CONTEXT= docker context ls -q)"
    """

    output = run_on_laptop(follower, commands)

    assert re.search(r"certificates: +2 \w+\nnode: host2\n", output), output
    assert output.endswith("left: default\n")


def test_manual_uses_a_token_with_skep_curl_and_docker_py(swarm: Cluster) -> None:
    follower, names = swarm[1], {"node1": swarm[1].address}
    grant = "skep grant add viewer --user monitor --scope '*'"
    shell.run(follower, example("use-a-laptop.md", "token") + grant)
    own_ca = {
        "skep cluster tls-ca node1 > ca.pem": "",
        "--tlsverify": "--tlsverify --tlscacert ca.pem",
    }
    commands = example("use-a-laptop.md", "use-token", own_ca | names)
    script = shlex.quote(example("login.md", "docker-py", names))

    output = run_on_laptop(follower, f"{commands}{sys.executable} -c {script}")

    assert ("monitor" in output, '"Hostname":"host2"' in output, "'host2'" in output) == (True,) * 3
    secret = (shell.home(follower) / "monitor.token").read_text().strip().removeprefix("skep_")
    patterns = ("*.log", "*.jsonl", "*.db*", "*.token")
    files = [path for host in swarm for pattern in patterns for path in host.root.rglob(pattern)]
    leaks = [path.name for path in files if secret.encode() in path.read_bytes()]
    assert leaks == ["monitor.token"]


@needs_plugins
def test_buildx_and_compose_use_the_context_unchanged(swarm: Cluster, tmp_path: Path) -> None:
    henry = log_in(swarm[1], "henry")
    swarm[0].skep("grant", "add", "admin", "--user=henry", "--scope=*")
    (henry.config_dir / "cli-plugins").symlink_to(CONFIGS[0] / "cli-plugins")
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /built\n")

    henry.docker("buildx", "build", "--output", str(tmp_path / "out"), str(tmp_path))
    projects = henry.docker("compose", "ls", "--format=json").stdout

    assert ((tmp_path / "out/built").exists(), json.loads(projects)) == (True, [])


def test_revoked_certificate_stops_at_once_and_its_streams_end(
    swarm: Cluster, container: str
) -> None:
    leader, follower, worker = swarm
    bob = log_in(follower, "bob", "shop")
    execute = ("docker", "exec", container, "sh", "-c", "echo in; exec sleep 1d")
    commands = [
        (execute, follower),  # through a tunnel
        (execute, worker),
        (("docker", "logs", "-f", container), worker),
        (("docker", "service", "logs", "-f", "shop_web"), follower),
        (("docker", "events", "--since", "1h"), worker),
        ((*SKEP, "events", "--since", "1h"), follower),
    ]
    with ExitStack() as stack:
        streams = [stack.enter_context(bob.start(*line, host=host)) for line, host in commands]
        for stream in streams:
            stack.callback(stream.kill)
        assert all(stream.stdout.readline() for stream in streams)
        assert [stream.poll() for stream in streams] == [None] * len(streams)

        response = call_as_root(leader, "POST", "/cluster/access/users/bob/revoke")

        warnings = " ".join(response["Warnings"])  # a busy machine can delay a node
        reached = [host for host in swarm if host.hostname not in warnings]
        assert {bob.request("GET", "/containers/json", host=host)[0] for host in reached} == {401}
        for stream in streams:
            stream.communicate(timeout=20 * TIMEOUT_SCALE)
    assert "removed the context" in bob.skep("logout").stdout


def test_new_user_with_a_deleted_users_name_inherits_nothing(swarm: Cluster) -> None:
    leader = swarm[0]
    first = log_in(leader, "carol")
    leader.skep("grant", "add", "viewer", "--user=carol", "--scope=*")
    token = {"Authorization": f"Bearer {create_token(leader, 'carol')}"}
    assert first.request("GET", "/services")[0] == 200

    leader.skep("user", "rm", "carol")
    second = log_in(leader, "carol")

    for host, path in ((swarm[1], "/services"), (swarm[2], "/containers/json")):
        assert first.request("GET", path, host=host)[0] == 401
        assert request_over_tls(host, "GET", path, headers=token)[0] == 401
        assert second.request("GET", path, host=host)[0] == 403


def test_clients_own_headers_change_nothing_on_any_path(swarm: Cluster, container: str) -> None:
    dave = log_in(swarm[0], "dave", "shop")
    token = {"Authorization": f"Bearer {create_token(swarm[0], 'dave')}"}
    clients = [({}, dave.tls_dir, 403), (token, None, 403), ({}, None, 401)]
    foreign = swarm[2].docker("create", "busybox", "true").stdout.strip()
    requests = [
        *((host, "GET", "/swarm/unlockkey") for host in swarm[:2]),
        *((host, "DELETE", "/cluster/access/users/dave") for host in swarm[:2]),
        (swarm[2], "GET", f"/containers/{foreign}/json"),
    ]
    for headers, tls_dir, expected in clients:
        options = {"headers": FORGED | headers, "tls_dir": tls_dir}
        statuses = [request_over_tls(*request, **options)[0] for request in requests]
        assert statuses == [expected] * len(requests)

    for number, host in enumerate(swarm[:2]):
        spec = {"Name": f"shop_c{number}", "Data": "eA=="}
        created = request_over_tls(host, "POST", "/configs/create", spec, headers=FORGED | token)
        assert created[0] == 201, created
        assert "dave" in swarm[0].skep("config", "history", spec["Name"])
    call_as_root(swarm[0], "POST", "/cluster/access/users/dave/update", {"Remove": ["shop"]})
    tunnelled = f"/containers/{container}/json"
    assert request_over_tls(swarm[1], "GET", tunnelled, headers=FORGED | token)[0] == 403


def test_users_certificate_does_not_open_the_managers_port(swarm: Cluster) -> None:
    erin = log_in(swarm[0], "erin")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    context.load_cert_chain(erin.tls_dir / "cert.pem", erin.tls_dir / "key.pem")

    try:
        with context.wrap_socket(connect(swarm[0], 2377)) as connection:
            preface = connection.recv(1)  # a manager sends it to each client that it accepts
    except (ssl.SSLError, ConnectionError):
        preface = b""

    assert preface == b""


def open_dashboard(host: Host) -> PageClient:
    context = ssl.create_default_context(cafile=get_ca_file(host))
    return PageClient(f"{host.address}:{TLS_PORT}", lambda: connect(host, TLS_PORT), context)


def test_dashboard_is_off_by_default_and_refused_on_a_worker(swarm: Cluster) -> None:
    assert request_over_tls(swarm[0], "GET", "/dashboard/session")[0] == 404
    assert "not a swarm manager" in open_dashboard(swarm[2]).request("GET", "").message


def test_manual_gives_a_viewer_a_dashboard_session(swarm: Cluster, container: str) -> None:
    page = open_dashboard(swarm[1])
    words = shell.run(swarm[1], example("dashboard-hosting.md", "token")).split()
    page.log_in(Token=next(word for word in words if word.startswith("skep_once_")))

    assert page.request("GET", "api/services/shop_web").status == 200
    assert page.request("POST", f"api/containers/{container}/exec", {"Cmd": ["sh"]}).status == 403
    with page.open_stream("api/cluster/event-stream") as stream:
        assert "session" in shell.run(swarm[1], example("dashboard-hosting.md", "sessions"))
        stream.wait_closed()
    assert stream.status == {"Status": 200}


@pytest.mark.parametrize("node", ["remote", "local"])
def test_dashboard_terminal_is_audited_and_ends_with_its_session(
    swarm: Cluster, container: str, node: str
) -> None:
    follower, page = swarm[1], open_dashboard(swarm[1])
    call_as_root(follower, "POST", "/cluster/access/users", {"Name": node})
    follower.skep("grant", "add", "admin", f"--user={node}", "--scope=*")
    page.log_in(Token=create_token(follower, node))
    if node == "local":
        load_busybox([follower])
        container = follower.docker("run", "-d", "--init", "busybox", "sleep", "1d").stdout.strip()
    spec = {"Cmd": ["sh"], "Tty": True, "AttachStdin": True, "AttachStdout": True}
    first, second = (
        "api/exec/" + page.request("POST", f"api/containers/{container}/exec", spec).json()["Id"]
        for _ in range(2)
    )

    with page.open_stream(f"{first}/start") as terminal:
        terminal.read_until(b"# ")
        assert page.request("POST", f"{first}/resize?h=31&w=97").status == 200
        terminal.send(b"stty size; exit 3\n")
        assert (terminal.wait_closed(), b"31 97" in terminal.output) == (1000, True)
    assert page.request("GET", f"{first}/json").json()["ExitCode"] == 3
    with page.open_stream(f"{second}/start") as terminal:
        terminal.read_until(b"# ")
        assert page.request("DELETE", "session").status == 204
        terminal.wait_closed()

    records = follower.get(f"/cluster/audit?user={node}")["Records"]
    assert {"SessionLogin", "ExecStart", "Logout"} <= {record["Operation"] for record in records}
    assert {record["From"] for record in records} == {follower.address}


def test_browsers_certificate_gives_no_rights(swarm: Cluster) -> None:
    page, directory = open_dashboard(swarm[1]), log_in(swarm[1], "ivan", "shop").tls_dir
    page.context.load_cert_chain(directory / "cert.pem", directory / "key.pem")

    assert page.request("GET", "/services/shop_web", Origin="").status == 200
    assert page.request("GET", "api/services/shop_web").status == 401
    assert page.request("GET", "/services/shop_web").status == 403
    link = {"Origin": "", "Sec-Fetch-Site": "cross-site"}
    assert page.request("GET", "/services/shop_web", **link).status == 403


def test_failed_logins_are_limited_across_managers_without_a_lockout(swarm: Cluster) -> None:
    body = {"Token": "skep_0", "CSR": new_csr(new_key()).decode()}

    statuses = []
    while 429 not in statuses and len(statuses) < 10 * BURST:
        statuses.append(request_over_tls(swarm[1], "POST", "/cluster/access/login", body)[0])

    assert (statuses[:BURST], statuses[-1]) == ([401] * BURST, 429)
    assert log_in(swarm[1], "frank").request("GET", "/version")[0] == 200


@pytest.mark.skipif(SSHD is None, reason="needs sshd")
def test_unix_group_has_its_grant_through_ssh(swarm: Cluster) -> None:
    follower = swarm[1]
    directory = follower.root / "ssh"
    directory.mkdir()
    follower.root.chmod(0o711)
    shutil.chown(follower.socket, group="staff")
    accounts = [
        line for line in Path("/etc/passwd").read_text().splitlines() if "nobody" not in line
    ]
    (directory / "passwd").write_text("\n".join([*accounts, "nobody:x:65534:65534::/:/bin/sh\n"]))
    (directory / "group").write_text(f"staff:x:{follower.socket.stat().st_gid}:nobody\n")
    session = {"PATH": str(Path(shutil.which("docker")).parent), "DOCKER_HOST": follower.url}
    with serve_ssh(follower, directory, session) as programs:
        client = f"export PATH={programs}:$PATH DOCKER_HOST=ssh://nobody@node1\n"
        refusal = shell.run(follower, f"{client}docker node ls", exit_code=1)
        shell.run(follower, example("login.md", "unix"))

        output = shell.run(follower, f"{client}docker node ls")

    assert "unix:nobody lacks the right 'list node'" in refusal
    assert "host2" in output


def test_daemon_takes_a_new_certificates_path_on_sighup(swarm: Cluster) -> None:
    follower, renewed = swarm[1], make_certificate(swarm[1].address)
    config, file = follower.root / "daemon.json", follower.root / "renewed.pem"
    original = config.read_text()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def reload_until_served(settings: str, chain: bytes) -> None:
        def is_served() -> bool:
            with context.wrap_socket(connect(follower, TLS_PORT)) as connection:
                return connection.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert(
                    chain.decode()
                )

        config.write_text(settings)
        follower.process.send_signal(signal.SIGHUP)
        wait_until(is_served, "the daemon's new certificate")

    file.write_bytes(renewed.pem)
    paths = {"tlscert": str(file), "tlskey": str(file)}
    reload_until_served(json.dumps(json.loads(original) | paths), renewed.chain)
    reload_until_served(original, get_ca_file(follower).read_bytes())

    assert follower.log.read_text().count("api.tls_reloaded") == 2


def test_revocation_warns_about_a_node_that_it_has_not_reached(swarm: Cluster) -> None:
    leader, _, worker = swarm
    grace = log_in(leader, "grace")
    worker.freeze()
    try:
        warnings = call_as_root(leader, "DELETE", "/cluster/access/users/grace")["Warnings"]
    finally:
        worker.thaw()

    assert "host2" in warnings[0]
    wait_until(lambda: grace.request("GET", "/version", host=worker)[0] == 401, "the revocation")
