"""What the operator starts just before a fault, and finishes after it."""

import secrets
from itertools import cycle

from tests.chaos.data import DataOperator
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.wireguard_hosts import read_wireguard_keys
from tests.manual.pages import example
from tests.support.waiting import wait_until

_VERSIONS = ("2", "3", "4", "1")
# The shop's image serves its version. As `catalog` it has no data, so it can run on every node.
_CREATE_CATALOG = """
echo first | docker secret create token -
docker service create -q --name catalog --replicas 3 --secret token -p 8081:8000 \\
    --health-cmd 'wget -qO- 127.0.0.1:8000' --health-interval 3s --update-monitor 1s \\
    --update-order start-first --label skep.http.port=8000 --label skep.http.host=catalog.test \\
    --label skep.rebalance=auto {registry}/shop:1
"""
_CANARY = (
    "--label-add skep.rollout.strategy=canary --label-add skep.rollout.steps=50:pause,100 "
    "--label-add skep.rollout.bake=2s --label-add skep.rollout.min-requests=0"
)
_ROLLING = "--label-add skep.rollout.strategy=rolling"


class Operator:
    """Each operation is a generator: the fault comes at its `yield`.

    A fault may fail an operation, for example a canary whose requests time out. The operation must
    then say so, and succeed when it is repeated. `repeats` counts that.
    """

    def __init__(self, shop, s3):
        self.shop = shop
        self.data = DataOperator(shop, s3)
        self.move, self.back_up, self.restore = self.data.move, self.data.back_up, self.data.restore
        self.versions = {"shop": "1", "catalog": "1"}
        self.token = "first"
        self.replicas = 3
        self.repeats = 0
        self._next_versions = {name: cycle(_VERSIONS) for name in self.versions}

    def set_up(self):
        for version in _VERSIONS:
            self.shop.push(version)
        self.shop.run("docker swarm update --snapshot-interval 500 --dispatcher-heartbeat 5s")
        self.shop.run(example("from-compose.md", "first"))
        self.shop.run(_CREATE_CATALOG.format(registry=self.shop.registry.host))
        self.data.set_up()
        for machine in self.shop.machines:
            machine.disk.sync()  # unlike the official image, ours runs initdb without a sync

    def requeue_orders(self):
        """Queue the unshipped orders again: Redis syncs only once a second, unlike PostgreSQL."""
        if numbers := self.shop.query("select number from orders where shipped is null"):
            self.shop.run(f"docker exec shop_redis.1 redis-cli RPUSH orders {' '.join(numbers)}")

    def set_rebalancing(self, *, is_on):
        change = "--label-add skep.rebalance=auto" if is_on else "--label-rm skep.rebalance"
        self.shop.run(f"docker service update -d {change} catalog")

    def rest(self, _chance):
        yield

    def deploy(self, _chance):
        deploy = f"VERSION={self._choose_version('shop')} skep stack deploy"
        self.shop.run(f"{deploy} --detach")
        yield
        self._finish("skep stack status --watch shop", deploy)

    def update(self, _chance):
        update = f"docker service update {_ROLLING} --image {self._choose_image()} catalog"
        self.shop.run(f"{update} -d")
        yield
        self._finish("skep rollout status --watch catalog", f"{update} --force -q")

    def release_canary(self, _chance):
        update = f"docker service update -d {_CANARY} --image {self._choose_image()} catalog"
        promote = (
            "skep rollout status --until-paused catalog\n"
            "skep rollout promote catalog\n"
            "skep rollout status --watch catalog"
        )
        self.shop.run(update)
        yield
        self._finish(promote, f"{update} --force\n{promote}")
        self.shop.run(f"docker service update -q {_ROLLING} catalog")

    def rotate(self, _chance):
        self.token = secrets.token_hex(8)
        rotate = f"printf {self.token} | skep secret rotate token -"
        self.shop.run(f"{rotate} --detach")
        yield
        self._finish(rotate, f"docker service update -q --force catalog\n{rotate}")

    def rotate_keys(self, _chance):
        """Rotate WireGuard's keys. A fault may delay that, but never fails it."""
        old_keys = read_wireguard_keys(self.shop.manager)
        self.shop.run("skep wireguard rotate --detach")
        yield
        wait_until(lambda: not old_keys & read_wireguard_keys(self.shop.manager), "new keys", 120)

    def scale(self, chance):
        self.replicas = chance.choice([n for n in (3, 4, 5) if n != self.replicas])
        self.shop.run(f"docker service scale -d catalog={self.replicas}")
        yield

    def drain(self, chance):
        """Drain a node without the shop's data; if each has some, there is nothing to do."""
        homes = [self.shop.find_machine(name) for name in ("web", "db", "redis")]
        names = [machine.hostname for machine in self.shop.machines if machine not in homes]
        names = chance.sample(names, min(1, len(names)))
        for name in names:
            self.data.move_off(name)
            self.shop.run(f"skep node drain --detach {name}")
        yield
        for name in names:
            self.shop.run(f"skep node drain {name}\nskep node activate {name}")

    def list_differences(self):
        """Return how the catalog's tasks differ from what was acknowledged."""
        tasks = running_tasks(self.shop.manager, "catalog")
        if len(tasks) != self.replicas:
            return [f"the catalog has {len(tasks)} tasks, not {self.replicas}"]
        differences = []
        for task in tasks:
            read = f"docker exec catalog.{task['Slot']} cat /run/secrets/token 2>&1 || true"
            if (token := self.shop.run(read).strip()) != self.token:
                differences.append(f"catalog.{task['Slot']} has the secret {token!r}")
        return differences

    def _choose_version(self, name):
        self.versions[name] = next(self._next_versions[name])
        return self.versions[name]

    def _choose_image(self):
        return f"{self.shop.registry.host}/shop:{self._choose_version('catalog')}"

    def _finish(self, wait, repeat):
        try:
            self.shop.run(wait)
        except AssertionError as error:
            print("    the operation has failed, and is repeated:", str(error)[-500:], flush=True)
            self.repeats += 1
            self.shop.run(repeat)


OPERATIONS = ("rest", "rest", "deploy", "update", "release_canary", "rotate", "scale", "drain")
OPERATIONS += ("move", "back_up", "restore")
