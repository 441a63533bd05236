"""Every operation, by every way in, with every built-in role, inside and outside its scope.

The expected answers are in tests/data/access-matrix.txt. The users' scope has the stack `web`, and
the other scope `web_admin`, whose name begins with it.
"""

import base64
import json
import re
import ssl
import time
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from urllib.parse import quote

import pytest

from skep.api.access.table import OPERATIONS, find_operation
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.access import (
    TLS_PORT,
    add_tls_ports,
    apply_policy,
    call_as_root,
    connect,
    create_token,
    get_ca_file,
    log_in,
)
from tests.integration.cluster.access_matrix import ROLES, ApiCaller, connect_unix, read_table
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm

pytestmark = pytest.mark.timeout(600)

OWN, OTHER = "web", "web_admin"
STACK_LABEL = "com.docker.stack.namespace"
PASSWORD = "hidden-password"
TABLE = read_table()
NUMBERS = count()
FIRST_UID = 61_000
USERS = {
    "nobody": ("user", ""),
    "viewer": ("viewer", OWN),
    "operator": ("operator", OWN),
    "deployer": ("deployer", OWN),
    "admin": ("admin", OWN),
    "global-deployer": ("deployer", "*"),
    "administrator": ("admin", "*"),
}
"""The role and the scope of each user."""


@dataclass
class World:
    """A leader, a follower and a worker, each with objects of both stacks."""

    hosts: list
    authority: object
    logins: dict = field(default_factory=dict)
    tasks: dict = field(default_factory=dict)
    ready_s: float = 0

    @property
    def leader(self):
        return self.hosts[0]

    @property
    def worker(self):
        return self.hosts[2]


def get_uid(user):
    return FIRST_UID + list(USERS).index(user)


def build_policy():
    grants = [
        Grant(User=name, Role=role, Scope=scope)
        for user, (role, scope) in {**USERS, "other": ("deployer", OTHER)}.items()
        for name in (user, f"cert:{user}", *([f"unix:{get_uid(user)}"] if user in USERS else []))
        if scope
    ]
    return AccessPolicy(
        Scopes=[AccessScope(Name=s, Managers=True) for s in (OWN, OTHER)], Grants=grants
    )


def create_cluster_objects(world, stack):
    labels, data = {STACK_LABEL: stack}, base64.b64encode(PASSWORD.encode()).decode()
    for kind, name in (("secrets", "key"), ("configs", "settings")):
        spec = {"Name": f"{stack}_{name}", "Labels": labels, "Data": data}
        call_as_root(world.leader, "POST", f"/{kind}/create", spec)
    create_service(
        world.leader, f"{stack}_web", "--no-resolve-image", f"--label={STACK_LABEL}={stack}",
        "--label=skep.stateful=true", "--mount=src=" + stack + "_slot{{.Task.Slot}},dst=/data",
        f"--secret={stack}_key", f"--config={stack}_settings", f"--env=PASSWORD={PASSWORD}",
        "--constraint=node.role==worker", "busybox", "sleep", "3600",
    )  # fmt: skip


def create_node_objects(host, stack, deployer):
    """Create them as a user, so that the server stores their owner."""
    with closing(ApiCaller(partial(connect_tls, host, deployer.tls_dir))) as caller:

        def post(path, body=None):
            answer = caller.send(f"POST {path}", json.dumps(body) if body else "")
            assert answer.status < 300, answer
            return json.loads(answer.text or "{}")

        post(f"/images/busybox/tag?repo={stack}-app")
        post("/networks/create", {"Name": f"{stack}_local"})
        config = {"Image": "busybox", "Cmd": ["sleep", "3600"], "Env": [f"PASSWORD={PASSWORD}"]}
        resources = {"Binds": [f"{stack}_data:/data"], "NetworkMode": f"{stack}_local"}
        post(f"/containers/create?name={stack}_running", {**config, "HostConfig": resources})
        post(f"/containers/{stack}_running/start")
        post(f"/containers/create?name={stack}_stopped", config)


@pytest.fixture(scope="module")
def world():
    with hosts_on_a_lan(3) as hosts:
        world = World(list(hosts), make_certificate("operator's CA", is_authority=True))
        add_tls_ports(hosts)
        for host in hosts:
            (host.root / "clients.pem").write_bytes(world.authority.chain)
            host.flags = (*host.flags, f"--tlscacert={host.root}/clients.pem")
        create_swarm(hosts, 2, heartbeat="20s")
        load_busybox(hosts)
        apply_policy(world.leader, build_policy())
        for stack in (OWN, OTHER):
            create_cluster_objects(world, stack)
        for user, (role, scope) in USERS.items():
            if scope:
                create_service(
                    world.leader, f"socket-{user}", "--no-resolve-image",
                    f"--label=skep.socket.role={role}", f"--label=skep.socket.scope={scope}",
                    f"--constraint=node.hostname=={world.leader.hostname}",
                    "busybox", "sleep", "3600",
                )  # fmt: skip
        world.logins = {user: log_in(world.leader, user) for user in (*USERS, "other")}
        for stack, deployer in ((OWN, "deployer"), (OTHER, "other")):
            (world.tasks[stack],) = wait_for_tasks(world.leader, f"{stack}_web", 1)
            for host in hosts:
                create_node_objects(host, stack, world.logins[deployer])
        for user, (_, scope) in USERS.items():
            if scope:
                (world.tasks[user],) = wait_for_tasks(world.leader, f"socket-{user}", 1)
        world.ready_s = time.time()
        yield world


def connect_tls(host, tls_dir=None):
    context = ssl.create_default_context(cafile=get_ca_file(host))
    if tls_dir is not None:
        context.load_cert_chain(tls_dir / "cert.pem", tls_dir / "key.pem")
    return context.wrap_socket(connect(host, TLS_PORT), server_hostname=host.address)


def by_unix_socket(world, host, user):
    return ApiCaller(partial(connect_unix, host.socket, get_uid(user)))


def by_login(world, host, user):
    return ApiCaller(partial(connect_tls, host, world.logins[user].tls_dir))


def by_token(world, host, user):
    return ApiCaller(partial(connect_tls, host), create_token(world.leader, user))


def by_own_certificate(world, host, user):
    certificate, directory = (
        make_certificate(user, issuer=world.authority),
        host.root / f"cert-{user}",
    )
    directory.mkdir()
    (directory / "cert.pem").write_bytes(certificate.chain)
    (directory / "key.pem").write_bytes(certificate.key)
    return ApiCaller(partial(connect_tls, host, directory))


def by_limited_socket(world, host, user):
    root = Path(f"/proc/{world.tasks[user]['Status']['ContainerStatus']['PID']}/root")
    return ApiCaller(partial(connect_unix, root / "var/run/docker.sock"))


WAYS = {
    "Unix user at the leader": (by_unix_socket, 0),
    "Unix user at a worker": (by_unix_socket, 2),
    "token at a follower": (by_token, 1),
    "own certificate at a follower": (by_own_certificate, 1),
    "limited socket": (by_limited_socket, 0),
    "login at a worker": (by_login, 2),
    "login at the leader": (by_login, 0),  # the last, since it logs out
}
CASES = [
    (way, user)
    for way in WAYS
    for user, (_, scope) in USERS.items()
    if scope or way != "limited socket"
]


def is_allowed(row, role, scope, stack):
    level = "administrator" if (role, scope) == ("admin", "*") else role
    has_role = ROLES.index(level) >= ROLES.index(row.role.rstrip("*"))
    return has_role and (scope == "*" or (stack == OWN and not row.role.endswith("*")))


def send(world, host, caller, row, stack, *, is_tunnelled):
    """Prepare the objects that a row's request uses up, and send it."""
    if row.section == "buildkit":
        return caller.call_grpc(row.request.split()[1])
    task = world.tasks[stack]
    container = (
        task["Status"]["ContainerStatus"]["ContainerID"] if is_tunnelled else f"{stack}_running"
    )
    values = {"{s}_running": container, "{s}_task": task["ID"]}
    if "{s}_exec" in row.request:
        node, path = world.worker if is_tunnelled else host, f"/containers/{container}/exec"
        values["{s}_exec"] = call_as_root(node, "POST", path, {"Cmd": ["true"]})["Id"]
    if "{s}_spare" in row.request:
        values["{s}_spare"] = create_spare_service(world, stack)
    values |= {
        "{s}": stack,
        "{n}": str(next(NUMBERS)),
        "{ready}": str(world.ready_s),
        "{nothing}": quote('{"label":["nothing"]}'),
        "{services}": quote('{"type":["service"]}'),
    }
    request, body = row.request, row.body
    for name, value in values.items():
        request, body = request.replace(name, value), body.replace(name, value)
    answer = caller.send(request, body, row.flags)
    if row.operation == "ImageTag" and answer.status < 300:  # an administrator's tag is shared
        assert caller.send(f"DELETE /images/{stack}-copy").status == 200
    return answer


def create_spare_service(world, stack):
    spec = {
        "Labels": {STACK_LABEL: stack},
        "Mode": {"Replicated": {"Replicas": 0}},
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}},
    }
    return call_as_root(world.leader, "POST", "/services/create", spec)["ID"]


def check_answer(row, answer, role, scope, stack):
    """Yield each way in which an answer differs from the table."""
    is_absent = "absent" in row.flags and answer.status == 404
    is_missing = answer.status == 404 and "No such container" in answer.text
    if not is_allowed(row, role, scope, stack):
        if not (answer.is_refusal or is_absent):
            yield "it should be refused"
    elif answer.is_refusal or is_missing or (is_absent and scope != "*"):
        yield "it should be allowed"
    elif "internal error" in answer.text:
        yield "it fails"
    elif "lists" in row.flags and scope != "*" and not re.search(f'"/?{OWN}', answer.text):
        yield "the user's own objects are missing"


def find_leaks(answer, role, scope, stack):
    """Yield everything in an answer that the user must not see."""
    if scope != "*" and stack == OWN and OTHER in answer.text:
        yield "it names the other stack"
    hidden = (PASSWORD, base64.b64encode(PASSWORD.encode()).decode())
    if ROLES.index(role) < ROLES.index("deployer") and any(text in answer.text for text in hidden):
        yield "it shows a hidden value"
    if (role, scope) != ("admin", "*") and "SWMTKN" in answer.text:
        yield "it shows a join token"


def try_table(world, host, caller, role, scope):
    """Send all requests of the table; return a line for each fault."""
    faults = []
    rows = [row for row in TABLE if row.request]
    for row in sorted(rows, key=lambda row: "last" in row.flags):
        if "refused-only" in row.flags and is_allowed(row, role, scope, OWN):
            continue
        is_served = row.section != "manager" or host is not world.worker
        has_tunnel = "tunnel" in row.flags and host is not world.worker
        for is_tunnelled in {False, has_tunnel}:
            for stack in (OWN, OTHER) if row.names_a_stack else (OWN,):
                answer = send(world, host, caller, row, stack, is_tunnelled=is_tunnelled)
                found = [*find_leaks(answer, role, scope, stack)]
                if is_served:
                    found += check_answer(row, answer, role, scope, stack)
                elif answer.status < 400:
                    found.append("a worker served it")
                request = f"{row.operation} on {stack}{' in a tunnel' * is_tunnelled}"
                faults += (f"{request}: {fault}: {str(answer)[:250]}" for fault in found)
    return "\n".join(faults)


def test_table_has_one_row_for_each_operation():
    assert sorted(row.operation for row in TABLE) == sorted(row.name for row in OPERATIONS)


@pytest.mark.parametrize(
    "row", [row for row in TABLE if row.request], ids=lambda row: row.operation
)
def test_request_of_a_row_is_for_its_operation(row):
    method, target = row.request.split()

    assert find_operation(method, target.partition("?")[0])[0].name == row.operation


@pytest.mark.parametrize(("way", "user"), CASES)
def test_each_operation_answers_as_the_table_says(world, way, user):
    open_caller, number = WAYS[way]
    host = world.hosts[number]

    with closing(open_caller(world, host, user)) as caller:
        faults = try_table(world, host, caller, *USERS[user])

    assert not faults, faults


@pytest.mark.parametrize("number", range(3))
def test_client_without_a_login_reaches_only_public_operations(world, number):
    host = world.hosts[number]

    with closing(ApiCaller(partial(connect_tls, host))) as caller:
        faults = try_table(world, host, caller, "public", "")

    assert not faults, faults
