"""Play a seeded series of commands and faults on one stack, and write down each result."""

import random
import re
from contextlib import closing
from dataclasses import dataclass, replace

import msgspec

from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import find_latest
from skep.api.access.principal import SYSTEM
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

PROSE = "  # "
"""The start of a line of text for people, which the record leaves out."""

_ID = re.compile(r"\b[0-9a-z]{25}\b")
_TIMEOUT_S = 400
_WATCHED = {"skep.auto-rollback": "2m"}
_GUARDED = {"skep.http.port": "80", "skep.http.allowed-addresses": "10.0.0.0/8"}


@dataclass(frozen=True)
class Release:
    """The contents of a compose file."""

    image: str = "v1"
    broken: str = ""
    key: int = 1
    password: str = "first-password"
    volume: str = ""
    is_declared: bool = False
    has_migration: bool = False
    has_canary: bool = False
    is_watched: bool = False
    is_guarded: bool = False
    port: int = 8080
    worker: str = "worker"
    workers: int = 1
    ratio: float = 0

    def build(self):
        def image(name):
            return BROKEN if name == self.broken else self.image

        env = [f"URL=pg://shop:{self.password}@shop_db/shop"]
        needs = {"skep.depends_on": "migrate:complete"} if self.has_migration else {}
        labels = needs | (CANARY if self.has_canary else {}) | (_WATCHED if self.is_watched else {})
        labels |= _GUARDED if self.is_guarded else {}
        port = PortConfig(PublishedPort=self.port, TargetPort=80)
        web = service("web", image("web"), labels=labels, secrets=("shop_key",), port=port)
        worker = service(self.worker, image("worker"), replicas(self.workers), labels=needs)
        if self.ratio:
            config = UpdateConfig(MaxFailureRatio=self.ratio)
            worker = msgspec.structs.replace(worker, UpdateConfig=config)
        services = [with_container(web, Env=env), worker]
        if self.volume:
            declaration = {"skep.database": "postgres"} if self.is_declared else {}
            db = service("db", "postgres:16", replicas(1), labels=declaration)
            mount = Mount(Type="volume", Source=self.volume, Target="/var/lib/postgresql/data")
            variables = [f"POSTGRES_PASSWORD={self.password}"]
            services.append(with_container(db, Env=variables, Mounts=[mount]))
        if self.has_migration:
            after_db = {"skep.depends_on": "db"} if self.volume else {}
            migrate = service("migrate", image("migrate"), job(1), labels=after_db)
            services.append(with_container(migrate, Env=env))
        return stack(*services, key=b"%d" % self.key)


def play(defaults, seed):
    """Return the lines of a scenario's transcript."""
    with closing(Shop()) as shop:
        shop.set_level(defaults.level)
        shop.call(shop.env.store.update(_set_fixed_key))
        return [_ID.sub("ID", line) for line in _Scenario(shop, random.Random(seed)).play()]


def _set_fixed_key(tx):
    """Replace the random key on which plan ids and the names of hazards depend."""
    for cluster in [*tx.clusters]:
        root = msgspec.structs.replace(cluster.root, key="record")
        tx.clusters.update(msgspec.structs.replace(cluster, root=root))


class _Scenario:
    def __init__(self, shop, rng):
        self.shop, self.rng, self.lines = shop, rng, []
        self.releases = [
            Release(
                volume="shop_data" if self.toss(0.6) else "",
                is_declared=self.toss(0.3),
                has_migration=self.toss(0.4),
                has_canary=self.toss(0.5),
                is_watched=self.toss(0.4),
                workers=rng.choice([1, 1, 2]),
                ratio=rng.choice([0, 0, 0.5]),
            )
        ]

    def toss(self, chance):
        return self.rng.random() < chance

    def play(self):
        meanwhile = [self.scale, self.relabel, self.rotate, self.crash, self.deploy]
        endings = [self.crash, self.roll_back, self.roll_back, self.control, self.deploy]
        actions = [self.deploy, *self.rng.choices(meanwhile), *self.rng.choices(endings, k=2)]
        seeds = [self.rng.random() for _ in range(len(actions) + 1)]
        for seed, action in zip(seeds, [self.deploy_first, *actions], strict=True):
            # The choices of one action must not depend on the results of earlier ones.
            self.rng.seed(seed)
            try:
                action()
            except SkepError as error:
                self.write(f"refused: {type(error).__name__}", error.message)
            self.describe_stack()
        return self.lines

    def write(self, line, *prose):
        self.lines += [line, *(PROSE + " ".join(text.split()) for text in prose if text)]

    def deploy_first(self):
        self.send(self.releases[0], {})

    def deploy(self):
        number, last = len(self.releases) + 1, self.releases[-1]
        edits = [
            {"broken": self.rng.choice(["web", "worker", "migrate"])},
            {"broken": "web", "key": number},
            {"key": number},
            {"password": f"password-number-{number}"},
            {"password": f"password-number-{number}", "broken": "web"},
            {"volume": f"shop_data{number}"},
            {"is_guarded": not last.is_guarded},
            {"port": 8080 + number},
            {"worker": f"worker{number}"},
            {"workers": last.workers + 1},
            {},
        ]
        changes = {"image": f"v{number}", "broken": ""} | self.rng.choice(edits)
        release = self.releases[0] if self.toss(0.1) else replace(last, **changes)
        self.releases.append(release)
        options = {
            "Prune": self.toss(0.7),
            "Replace": self.toss(0.5),
            "SkipCanary": self.toss(0.15),
            "RestoreSecrets": self.choose_secrets(),
        }
        self.send(release, options)

    def choose_secrets(self):
        return self.rng.choice([None, None, None, None, True, False])

    def send(self, release, options):
        self.write(f"deploy {options}", str(release))
        spec, accepts = release.build(), self.toss(0.85)
        plan = self.shop.plan(spec, **options)
        names = self.describe_plan(plan)
        self.write(f"plan {plan.ID} {[(p.Phase.value, p.Services) for p in plan.Phases]}")
        self.write("notes", *(f"{note.Object}: {note.Message}" for note in plan.Notes))
        response = self.shop.start(spec, Accept=names if accepts else [], **options)
        self.write(f"started {response.Revision} {response.IsUnchanged}", *response.Warnings)

    def roll_back(self):
        options = {"RestoreSecrets": self.choose_secrets(), "Immediate": self.toss(0.2)}
        self.write(f"rollback {options}")
        plan = self.shop.plan_rollback(**options)
        self.write(f"target {plan.Revision} {plan.IsAborted}")
        response = self.shop.start_rollback(Accept=self.describe_plan(plan), **options)
        self.write(f"started {response.Revision} {response.IsUnchanged}", *response.Warnings)

    def describe_plan(self, plan):
        """Write down a plan, and return the names of its blocking hazards."""
        for change in plan.Changes:
            paths = [field.Path for field in change.Fields]
            self.write(f"{change.Action} {change.Name} {change.Strategy} {paths} {change.Tasks}")
        names = [hazard.Name for hazard in plan.Hazards if hazard.Name]
        hazards = (f"{h.Kind}: {h.Object}: {h.Message}: {h.Remedy}" for h in plan.Hazards)
        self.write(f"errors {len(plan.Errors)}, stops {names}", *plan.Errors, *hazards)
        self.write("warnings", *plan.Warnings)
        return names

    def pick_service(self):
        names = [s.spec.Name for s in self.shop.services if s.spec.Name.startswith("shop_w")]
        return names[self.rng.randrange(60) % len(names)].removeprefix("shop_")

    def scale(self):
        name, count = self.pick_service(), self.rng.choice([1, 3, 4])
        self.write(f"scale {name} {count}")
        spec = self.shop.get(name).spec
        self.shop.update(name, msgspec.structs.replace(spec, Mode=replicas(count)))

    def relabel(self):
        self.write(f"label {(name := self.pick_service())}")
        spec = self.shop.get(name).spec
        self.shop.update(name, msgspec.structs.replace(spec, Labels=spec.Labels | {"team": "a"}))

    def rotate(self):
        self.write("rotate")
        self.shop.call(rotate_secret_or_config(self.shop.env, SECRET, "shop_key", b"99", SYSTEM))
        self.shop.wait(30)

    def crash(self):
        name, count = self.pick_service(), self.rng.choice([1, 2, 3])
        self.write(f"crash {name} {count}")
        for _ in range(count):
            stored = self.shop.get(name)
            tasks = live_tasks(self.shop.view, stored) if stored else []
            if any(t.running_ns and t.spec == stored.spec.TaskTemplate for t in tasks):
                self.shop.crash(name, stored.spec.TaskTemplate)
            self.shop.wait(20)

    def control(self):
        command = self.rng.choice([RolloutCommand.PROMOTE, RolloutCommand.ABORT])
        self.write(f"rollout {command.name}")
        self.shop.control("web", command)

    def describe_stack(self):
        shop = self.shop
        for _ in range(_TIMEOUT_S):  # a canary waits forever for requests
            shop.wait(1)
            if (state := shop.revision.State).is_final or state is DeployState.PAUSED:
                break
        latest = find_latest(shop.view, "shop")
        watch = latest.watch and latest.watch.state.value
        self.write(f"=> {latest.number} {state.value} {watch}", latest.summary, latest.reason)
        for stored in shop.services:
            spec, container = stored.spec, stored.spec.TaskTemplate.ContainerSpec
            mode = spec.Mode.Replicated
            labels = sorted(key for key in spec.Labels if key.startswith(("team", "skep.http")))
            self.write(
                f"{spec.Name} {container.Image} x{mode and mode.Replicas} {container.Env} "
                f"{content_values(shop.view, spec.TaskTemplate)} {labels} "
                f"{[m.Source for m in container.Mounts]} "
                f"{active_rollout(shop.view, stored.id) is not None}"
            )
        self.write(f"secrets {sorted(shop.secrets.items())}")
