"""Stacks with a database, and the rotation of its password."""

from __future__ import annotations

from manager.secrets.kinds import SECRET
from manager.secrets.queries import inspect_rotation
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.tasks import PASSWORD_REFUSED, TaskState
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

FOLDER = "/var/lib/postgresql/data"
ROWS = volume("rows", FOLDER)
FROM_FILE = ["POSTGRES_PASSWORD_FILE=/run/secrets/shop_key"]


def database(kind="postgres", mount=ROWS, labels=None, **options):
    labels = ({"skep.database": kind} if kind else {}) | (labels or {})
    return app("db", mount, volume("files", "/files"), image="db", labels=labels, **options)


def release(key, kind="postgres", labels=None, client_labels=None, **client):
    db = with_container(database(kind, labels=labels, secrets=("shop_key",)), Env=FROM_FILE)
    web = app("web", secrets=("shop_key",), labels=client_labels)
    return stack(db, with_container(web, **client), key=key)


def list_keys(shop, name):
    tasks = [
        t for t in live_tasks(shop.view, shop.get(name)) if t.status.State is TaskState.RUNNING
    ]
    secrets = (shop.view.secrets.require(t.spec.ContainerSpec.Secrets[0].SecretID) for t in tasks)
    return [secret.spec.Data for secret in secrets]


def rotate(shop, key):
    return shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", key, SYSTEM))


def list_states(shop):
    status = inspect_rotation(shop.view, SECRET, "shop_key", shop.env.store.now_ns())
    return [service.State for service in status.Services]


def deploy_slow_database(shop, spec):
    assert shop.deploy(spec) is S.DEPLOYED
    for agent in shop.agents.values():
        agent.start_times_s["db"] = 45


def refuse_password(shop):
    shop.wait(20)
    [task] = live_tasks(shop.view, shop.get("db"))
    shop.agents[task.node_id].containers[task.id].error = PASSWORD_REFUSED
    shop.wait(30)
