"""Put a marker into every private input of the scope shop, and read everything as a user."""

import json
import time

from skep.api.access.operation import AccessLevel, Server
from skep.api.access.roles import BUILT_IN_ROLES, expand_role
from skep.api.access.table import OPERATIONS
from tests.support.waiting import wait_until

MARKER = "m4rker"
SECRET_NAME = "shop_unused_key"
"""No service names this secret, so only the right to list secrets shows it."""
_CREDENTIAL = f"db.password={MARKER}-label"
_DOCKERFILE = f"""FROM busybox
ARG KEY
ENV BUILT=$KEY
LABEL db.password=$KEY
RUN echo $KEY {MARKER}-step
ONBUILD ENV LATER={MARKER}-trigger
"""
_PROGRAM = 'touch "/tmp/$PASS"; exec httpd -f -r "$PASS$(cat /run/secrets/* 2>/dev/null)"'
_HOOK = "echo $PASS; mkdir /rows/once"  # fails the second backup
_RUN_FLAGS = (
    f"--env=PASS={MARKER}-variable", "--health-cmd=echo $PASS", "--health-interval=200ms",
    "--stop-signal=KILL",
)  # fmt: skip
_REFS = {
    "services": ["shop_marked"],
    "configs": ["shop_marked"],
    "stacks": ["shop"],
    "networks": ["shop_marked", "shop_marked_local"],
    "volumes": ["shop_marked"],
    "images": ["shop-marked", "shop-committed"],
}
_OWN_REFS = {"JobRunInspect": ["shop_job"]}
_QUERIES = {
    "CanI": "verb=list&kind=service",
    "ClusterEventStream": "since=0&follow=0",
    "ClusterOverview": "output=1",
    "ContainerList": "all=1",
    "ContainerStats": "stream=0&one-shot=1",
    "ImageAttestations": "statement=1",
    "NetworkInspect": "verbose=1",
    "SystemDataUsage": "verbose=1",
}
_NOT_SENT = {
    "ContainerEventBatches",  # endless; the cluster's event stream is made of its batches
    "ContainerWait",  # blocks until the container exits
    "Grpc",  # only carries BuildKit's calls, which buildx makes
}
_BUILDX_COMMANDS = (("du", "--verbose"), ("history", "ls", "--format=json"), ("inspect",))


def create_marked_objects(deployer, directory):
    """Run the scope's ordinary commands; return the references of the objects, by path."""
    docker, stack = deployer.docker, "--label=com.docker.stack.namespace=shop"
    (directory / "Dockerfile").write_text(_DOCKERFILE)
    build = ("build", f"--build-arg=KEY={MARKER}-argument", "--provenance=mode=max", str(directory))
    docker(*build, "--tag=shop-marked")
    for kind in ("secret", "config"):
        content = f"{MARKER}-{kind}"  # a node would mask the bare marker in every other value
        docker(kind, "create", stack, f"--label={_CREDENTIAL}", "shop_marked", "-", stdin=content)
    expiry = "--label=skep.expires=2001-01-01T00:00:00Z"
    docker("secret", "create", stack, expiry, SECRET_NAME, "-", stdin=MARKER)
    docker("network", "create", "--driver=overlay", f"--label={_CREDENTIAL}", "shop_marked")
    docker("network", "create", f"--label={_CREDENTIAL}", "shop_marked_local")
    docker("volume", "create", f"--label={_CREDENTIAL}", "shop_marked")
    docker(
        "service", "create", "--detach", "--name=shop_marked", "--no-resolve-image", stack,
        f"--label={_CREDENTIAL}", f"--container-label={_CREDENTIAL}", "--secret=shop_marked",
        "--config=shop_marked", "--network=shop_marked", "--constraint=node.role==manager",
        "--mount=src=shop_rows,dst=/rows", f"--label=skep.backup.before={_HOOK}",
        "--replicas=0", *_RUN_FLAGS, "busybox", "sh", "-c", _PROGRAM,
    )  # fmt: skip
    docker(
        "service", "update", "--detach", "--replicas=1", f"--env-add=NEW={MARKER}", "shop_marked"
    )
    docker(
        "service", "create", "--detach", "--name=shop_job", "--no-resolve-image", stack,
        "--mode=replicated-job", f"--env=PASS={MARKER}", "busybox", "sh", "-c", "echo $PASS",
    )  # fmt: skip
    docker(
        "run", "--detach", "--name=shop_marked", f"--label={_CREDENTIAL}",
        "--volume=shop_marked:/data", "--network=shop_marked_local",
        *_RUN_FLAGS, "shop-marked", "sh", "-c", _PROGRAM,
    )  # fmt: skip
    wait_until(
        lambda: docker("ps", "--filter=health=healthy").stdout.count("shop_marked") == 2, "health"
    )
    docker("commit", f"--message={MARKER}-comment", "shop_marked", "shop-committed")
    docker("cp", f"shop_marked:/tmp/{MARKER}-variable", str(directory))
    command = {"Cmd": ["echo", f"{MARKER}-exec"]}
    exec_id = deployer.request("POST", "/containers/shop_marked/exec", command)[1]["Id"]
    operation_ids = _back_up_twice(deployer, directory)
    task = next(t for t in deployer.request("GET", "/tasks")[1] if "shop_marked" in json.dumps(t))
    return _REFS | {
        "containers": ["shop_marked", task["ID"], task["Status"]["ContainerStatus"]["ContainerID"]],
        "exec": [exec_id],
        "cluster/volume-operations": operation_ids,
        "tasks": [task["ID"]],
        "nodes": [task["NodeID"]],
    }


def _back_up_twice(deployer, directory):
    """Make a good backup and a failed one; return the ids of their operations."""
    secret = f"RESTIC_REPOSITORY={directory}/repository\nRESTIC_PASSWORD={MARKER}-repository\n"
    deployer.manager.docker("secret", "create", "backups", "-", stdin=secret.encode())
    deployer.manager.skep("cluster", "label", "skep.backup.repository=backups")
    deployer.skep("volume", "backup", "shop_rows")
    assert MARKER in deployer.skep("volume", "backup", "shop_rows", check=False).stderr
    return [row["ID"] for row in deployer.request("GET", "/cluster/volume-operations")[1]]


def read_everything(user, refs):
    """Return the responses to all operations that the role viewer allows, by operation."""
    queries = _QUERIES | {"SystemEvents": f"since=0&until={time.time():.9f}"}
    texts = {}
    for operation in _list_read_operations():
        assert operation.method in ("GET", "HEAD"), f"{operation.name} needs a request of its own"
        prefix, has_target, rest = operation.path.partition("{")
        targets = refs[prefix.strip("/")] if has_target else [""]
        for ref in _OWN_REFS.get(operation.name, targets):
            target = f"{prefix}{ref}{rest.partition('}')[2]}?{queries.get(operation.name, '')}"
            for version in ("", "/v1.41"):
                status, text = user.read(operation.method, version + target)
                assert status in (200, 404) or (status, version) == (400, "/v1.41"), (target, text)
                texts[operation.name] = texts.get(operation.name, "") + text
    for command in _BUILDX_COMMANDS:
        texts[f"buildx {command[0]}"] = user.docker("buildx", *command).stdout
    record = user.docker("buildx", "history", "inspect", "--format=json", check=False)
    return texts | {"buildx history inspect": record.stdout + record.stderr}


def _list_read_operations():
    rights = expand_role(next(role for role in BUILT_IN_ROLES if role.Name == "viewer"))
    return [
        row
        for row in OPERATIONS
        if (row.action, row.resource) in rights
        or (row.level is AccessLevel.SELF and row.method == "GET")
        if row.level not in (AccessLevel.ADMIN, AccessLevel.CLUSTER, AccessLevel.PUBLIC)
        if not row.server & (Server.BUILDKIT | Server.BUILD_CLIENT) and row.name not in _NOT_SENT
    ]
