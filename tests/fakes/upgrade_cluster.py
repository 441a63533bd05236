"""A cluster in memory whose nodes restart when a package is installed, for tests of upgrades."""

import copy
from pathlib import Path

import msgspec

from skep.api.errors import Unavailable
from skep.client.connection.api_client import ErrorResponse
from skep.client.machines.core.package import Build, PackageInfo
from skep.client.machines.machine import ScriptResult
from skep.client.machines.packages.files import Package
from skep.client.machines.packages.install import RESERVATION_FILE
from skep.client.machines.upgrade.prepare import Request, make_plan, open_fleet
from skep.client.machines.upgrade.run import Upgrade
from tests.fakes.debian_package import DEBIAN_12, format_control
from tests.fakes.machine import FakeConnector, FakeMachine

OLD, NEW = Build("0.3.0", "aaaaaaa"), Build("0.4.0", "bbbbbbb")
PACKAGE = Package(PackageInfo(NEW, DEBIAN_12), Path(__file__), "0" * 64, "the test")
USUAL_SPEC = {"Labels": {"team": "shop"}, "Dispatcher": {"HeartbeatPeriod": 5_000_000_000}}
RESTART_S = 5

FACTS = (
    "=== values\nhostname x\nsystem debian12\nsystem_name Debian\narchitecture amd64\nboot_id x\n"
    "free_kib 9999999\ndocker_group \nsystemd\n=== modules\n=== packages\n=== programs\n"
    "=== fib_trie\n=== routes\n=== tcp\n=== udp\n=== clock\n0\n"
)


class FakeNode(FakeMachine):
    """A machine with a daemon. `on_install` runs when its daemon has stopped."""

    def __init__(self, cluster, name):
        super().__init__(f"root@{name}", api=self)
        self.cluster, self.name, self.id = cluster, name, f"id{name}"
        self.is_manager = name.startswith("manager")
        self.build, self.back_at_s, self.is_locked, self.lag = OLD, 0, False, 0
        self.containers = {f"web-{name}": "monday"}
        self.labels = {}
        self.on_install = lambda: None
        self.packages, self.has_mirror = set(), True
        command_line = "/usr/lib/skep/bin/python3\0-I\0/usr/bin/skep\0daemon\0"
        self.answers = {
            "=== values": FACTS,
            "daemon.lock": f"service\n{command_line}",
            "dpkg-query --status": "Status: install ok installed\n",
            "dpkg-deb --field": f"debian12 amd64\n{format_control(PACKAGE.info)}",
            f"tee {RESERVATION_FILE}": lambda x: self.write_file(RESERVATION_FILE, x.encode()),
            'rm -f "$@"': lambda *paths: [self.files.pop(path, None) for path in paths] and "",
            "systemd-run": self._run_apt,
        }

    @property
    def is_up(self):
        return self.cluster.now_s >= self.back_at_s

    @property
    def is_ready(self):
        return self.is_up and not self.is_locked

    def _run_apt(self, script, *arguments):
        if "--no-upgrade" not in script:
            return self._install(*arguments)
        if not self.has_mirror:
            return ScriptResult("E: Unable to locate package", exit_code=100)
        return self.packages.update(arguments)

    def _install(self, _path, reservation):
        if self.files.get(RESERVATION_FILE) != reservation.encode():
            return ScriptResult(exit_code=75)
        cluster = self.cluster
        away = [node.name for node in cluster.nodes.values() if not node.is_ready]
        cluster.installs.append((self.name, [name for name in away if name != self.name]))
        self.build, self.back_at_s = NEW, cluster.now_s + RESTART_S
        self.is_locked = self.is_manager and bool(cluster.unlock_key)
        return self.on_install()

    def get(self, path, response_type, **_):
        return msgspec.convert(copy.deepcopy(self._respond(path)), response_type)

    def _respond(self, path):
        if not self.is_up:
            raise Unavailable("the daemon is not running")
        match path.split("/")[1:]:
            case ["version"]:
                return {"Version": self.build.version, "GitCommit": self.build.revision}
            case ["info"] if self.is_locked:
                return {"Swarm": {"LocalNodeState": "locked"}}
            case ["info"]:
                return {"Swarm": {"NodeID": self.id, "LocalNodeState": "active"}}
            case ["containers", "json"]:
                return [{"Id": name, "Labels": self.labels} for name in self.containers]
            case ["containers", name, "json"]:
                state = {"Running": True, "StartedAt": self.containers[name]}
                return {"Name": f"/{name}", "State": state, "HostConfig": {}}
        if self.is_locked:
            raise ErrorResponse("the swarm is locked", 503)
        return self.cluster.respond(path)

    def call(self, _method, path, query=None, body=None):
        if path == "/swarm/unlock":
            self.is_locked = body["UnlockKey"] != self.cluster.unlock_key
        elif query["version"] != self.cluster.version:
            raise ErrorResponse("update out of sequence", 500)
        else:
            self.cluster.spec, self.cluster.version = body, self.cluster.version + 1


class FakeCluster:
    """Nodes whose names begin with `manager` are managers, and the first one leads.

    installs:  each node that got the package, with the other nodes that were away then.
    """

    def __init__(self, *names):
        self.nodes = {name: FakeNode(self, name) for name in names}
        self.leader = self.nodes[names[0]]
        self.spec, self.version, self.unlock_key = USUAL_SPEC, 1, ""
        self.now_s, self.installs = 0, []
        self.responses = {"/services": [], "/tasks": []}
        self.on_sleep = lambda: None

    def respond(self, path):
        managers = [node for node in self.nodes.values() if node.is_manager]
        members = [
            {"NodeID": x.id, "IsReachable": x.is_ready, "Version": x.build.version, "Lag": x.lag}
            for x in managers
        ]
        has_quorum = sum(node.is_ready for node in managers) > len(managers) // 2
        status = {"LeaderID": self.leader.id, "HasQuorum": has_quorum, "Members": members}
        responses = {
            "/nodes": [*map(_describe_node, self.nodes.values())],
            "/cluster/status": status,
            "/swarm": {"Spec": self.spec, "Version": {"Index": self.version}},
            "/swarm/unlockkey": {"UnlockKey": self.unlock_key},
            **self.responses,
        }
        if path not in responses:
            raise ErrorResponse("page not found", 404)
        return responses[path]

    def predict_newest_build(self):
        return None

    def find_newest_version(self):
        return NEW.version

    def find_newest(self, _machine, _platform):
        return PACKAGE

    def plan(self, **request):
        api = next(node for node in self.nodes.values() if node.is_manager and node.is_ready)
        fleet = open_fleet(api, FakeConnector(*self.nodes.values()), Request(**request))
        return make_plan(fleet, self)

    def upgrade(self, plan=None, **request):
        Upgrade(plan or self.plan(**request), 60, lambda: self.now_s, self._sleep).run()

    def _sleep(self, seconds):
        self.now_s += seconds
        self.on_sleep()


def _describe_node(node):
    return {
        "ID": node.id,
        "Spec": {"Labels": {"skep.ssh": str(node.destination)}},
        "Description": {"Hostname": node.name, "Engine": {"EngineVersion": node.build.version}},
        "Status": {"State": "ready" if node.is_ready else "down"},
        "ManagerStatus": {} if node.is_manager else None,
    }
