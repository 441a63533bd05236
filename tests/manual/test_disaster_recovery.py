"""disaster-recovery.md from its first command to its last, with PostgreSQL, restic and S3."""

import re
import shutil

import pytest

from tests.integration.application.images import save_hub_images
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT, example
from tests.support.s3_server import ACCESS_KEY, SECRET_KEY, run_s3
from tests.support.waiting import wait_until

pytestmark = needs_hosts

TIMEOUT_S = 300


def run(host, commands):
    return shell.run(host, commands, timeout_s=TIMEOUT_S)


def place_order(host, number):
    url = f"http://{host.address}:8080/{number}"
    post = ("busybox", "wget", "-qO-", f"--post-data=photo {number}", url)
    wait_until(lambda: host.run("timeout", "10", *post, check=False) == "1", "an order", 60)


def query(manager, sql):
    return run(manager, f"docker exec shop_web.1 shop sql '{sql}'")


def check_orders(manager, count):
    """Place the next order, and check that the shop has all orders, and has shipped them."""
    place_order(manager, count)
    sql = "select number, shipped from orders order by number"
    expected = "".join(f"{number}|photo {number}\n" for number in range(1, count + 1))
    wait_until(lambda: query(manager, sql) == expected, "rows", 60)


def find_home(hosts, service):
    [task] = running_tasks(hosts[0], service)
    hostname = hosts[0].get(f"/nodes/{task['NodeID']}")["Description"]["Hostname"]
    return next(host for host in hosts if host.hostname == hostname)


def replace_machine(host):
    """Destroy a machine, and set up an empty one with the same hostname and address."""
    host.destroy()
    host.network.replace_host(host.number)
    host.network.plug(host.number)
    host.root.mkdir()
    host.__post_init__()


@pytest.mark.timeout(900)
def test_shop_survives_a_move_the_loss_of_a_node_and_the_loss_of_the_cluster():
    with hosts_on_a_lan(3) as hosts, run_s3(hosts[0].network) as s3:
        manager = hosts[0]
        create_swarm(hosts, managers=1, heartbeat="2s")
        manager.docker("load", stdin=save_hub_images())
        manager.docker("node", "update", "--label-add", "zone=b", "host1")
        project = shell.home(manager)
        shutil.copytree(ROOT / "examples/shop", project, dirs_exist_ok=True)
        override = example("disaster-recovery.md", "compose.override.yaml")
        (project / "compose.override.yaml").write_text(override)
        keys = f"AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"
        address = {"https://s3.example.com": s3.url}
        run(manager, keys + example("disaster-recovery.md", "repository", address))
        run(manager, example("disaster-recovery.md", "deploy"))
        check_orders(manager, 1)

        home = find_home(hosts, "shop_db")
        target = next(host for host in reversed(hosts) if host is not home)
        node = {"$NODE": target.hostname}
        run(manager, example("disaster-recovery.md", "move", node))
        assert find_home(hosts, "shop_db") is target
        check_orders(manager, 2)

        run(manager, example("disaster-recovery.md", "back-up-volumes"))
        target.network.unplug(target.number)
        target.kill_processes()
        wait_for_node_state(manager, target, "Down")
        run(manager, example("disaster-recovery.md", "recover-node", node))
        check_orders(manager, 3)

        output = run(manager, example("disaster-recovery.md", "back-up-cluster"))
        assert re.search(r"can be restored: .* 3 images", output), output
        check_orders(manager, 4)  # the volumes' snapshots are newer than the state
        run(manager, "skep volume backup shop_pgdata shop_uploads")

        repository_file = (project / "backups.env").read_text()
        for host in hosts:
            replace_machine(host)
        start_all(hosts[:2])
        (shell.home(manager) / "backups.env").write_text(repository_file)
        output = run(manager, example("disaster-recovery.md", "restore-cluster"))
        run(hosts[1], re.search("docker swarm join .*", output)[0])
        assert [host.get("/volumes")["Volumes"] for host in hosts[:2]] == [[], []]
        run(manager, example("disaster-recovery.md", "recover-all"))
        check_orders(manager, 5)

        assert manager.get("/nodes/host1")["Spec"]["Labels"] == {"zone": "b"}
        assert query(manager, "table migrations") == "1|1\n"
        uploads = run(manager, "docker exec shop_web.1 ls /uploads")
        assert uploads.split() == ["1", "2", "3", "4", "5"]
