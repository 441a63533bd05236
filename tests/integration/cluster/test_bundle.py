"""`skep doctor --bundle` on four nodes with markers in every private input, and with faults."""

import base64
import json
import os
import re
import signal
import stat
import tarfile

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import SKEP, UserClient, add_tls_ports, apply_policy, log_in
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.markers import MARKER, create_marked_objects
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import create_service, load_busybox, tasks
from tests.integration.cluster.swarm import create_swarm, is_leaderless, join_token
from tests.manual import shell
from tests.manual.pages import example
from tests.support.docker_plugins import CONFIGS
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

SETTINGS = {
    "debug": True,
    "labels": [f"rack={MARKER}-engine"],
    "proxies": {"https-proxy": f"http://ann:{MARKER}@127.0.0.1:1", "no-proxy": "*"},
    "registry-mirrors": [f"http://127.0.0.1:1/{MARKER}"],
    "log-opts": {"tag": f"{MARKER}-tag"},
    "runtimes": {"marked": {"path": "runc", "runtimeArgs": [f"--log-format={MARKER}"]}},
}


@pytest.fixture(scope="module")
def hosts():
    with hosts_on_a_lan(4, UpgradableHost) as hosts:
        add_tls_ports(hosts)
        for host in hosts:
            (host.root / "daemon.json").write_text(json.dumps(SETTINGS))
        create_swarm(hosts, 2, heartbeat="60s")
        load_busybox(hosts)
        yield hosts


@pytest.fixture(scope="module")
def deployer(hosts):
    grant = Grant(User="shop", Role="admin", Scope="shop")
    apply_policy(
        hosts[0], AccessPolicy(Scopes=[AccessScope(Name="shop", Managers=True)], Grants=[grant])
    )
    user = log_in(hosts[0], "shop")
    (user.config_dir / "cli-plugins").symlink_to(CONFIGS[0] / "cli-plugins")
    return user


def read_archive(path):
    with tarfile.open(path) as archive:
        return {
            entry.name.removeprefix("skep-bundle/"): archive.extractfile(entry).read().decode()
            for entry in archive
        }


def make_bundle(host, directory, *prefix):
    """Return the bundle's files, its missing parts by name, and the command's warnings."""
    path = directory / "bundle.tar.gz"
    command = (*prefix, *SKEP, "doctor", "--bundle", str(path), "-H", host.url)
    warnings = UserClient(host, directory).run(*command).stderr
    files = read_archive(path)
    missing = {
        entry["Part"]: entry["Reason"] for entry in json.loads(files["index.json"])["Missing"]
    }
    return files, missing, warnings


def list_nodes(files):
    return sorted(name.split("/")[1] for name in files if name.endswith("/node.json"))


def plant_markers_in_errors(manager):
    once = "--restart-condition=none", "--no-resolve-image"
    create_service(
        manager, "missing", *once, f"--label=plain={MARKER}", f"--host={MARKER}.test:10.0.0.9",
        f"--label=skep.notify=http://127.0.0.1:1/{MARKER}", f"--workdir=/{MARKER}",
        f"--container-label=state={MARKER}", "busybox", f"/bin/{MARKER}",
    )  # fmt: skip
    create_service(
        manager, "sick", *once, f"--health-cmd=echo {MARKER}; false", "--health-interval=200ms",
        "--health-retries=1", "busybox", "sh", "-c", f"echo {MARKER}; sleep 600",
    )  # fmt: skip
    volume = f"volume-opt=type=cifs,volume-opt=device=//127.0.0.1/{MARKER},volume-opt=o=pw={MARKER}"
    create_service(manager, "mounts", *once, f"--mount=src=share,dst=/a,{volume}", "busybox")
    create_service(manager, "pending", *once, f"--constraint=node.labels.key=={MARKER}", "busybox")
    manager.docker("node", "update", f"--label-add=owner={MARKER}", manager.hostname)
    manager.docker("pull", "absent", check=False)
    for name in ("missing", "sick", "mounts"):
        wait_until(
            lambda name=name: any(task["Status"].get("Err") for task in tasks(manager, name)),
            f"{name} to fail",
        )


def test_bundle_has_all_nodes_and_no_marker(hosts, deployer, tmp_path):
    manager = hosts[0]
    create_marked_objects(deployer, tmp_path)
    plant_markers_in_errors(manager)
    manager.skep("wireguard", "enable")

    shell.run(manager, example("recovery.md", "bundle"))

    path = shell.home(manager) / "report.tar.gz"
    files = read_archive(path)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert list_nodes(files) == [host.hostname for host in hosts]
    assert json.loads(files["index.json"])["Missing"] == []
    raw_logs = [host.get("/skep/diagnostics")["DaemonLog"] for host in hosts]
    assert MARKER in json.dumps(raw_logs)
    secrets = [MARKER, base64.b64encode(MARKER.encode()).decode(), "PRIVATE KEY", "SWMTKN"]
    secrets += [join_token(manager, role).rpartition("-")[2] for role in ("worker", "manager")]
    private_keys = [
        host.run("wg", "show", interface, "private-key").strip()
        for host in hosts
        for interface in re.findall(r"skepwg\w+", host.run("ip", "-br", "link"))
    ]
    assert len(private_keys) == len(hosts)
    secrets += map(re.escape, private_keys)
    pattern = f".{{0,80}}(?:{'|'.join(secrets)})"
    assert {
        name: found for name, text in files.items() if (found := re.findall(pattern, text))
    } == {}
    # It still tells what is wrong.
    assert "no such file or directory" in files["cluster/tasks.jsonl"]
    assert "PASS=(hidden)" in files["cluster/services.jsonl"]
    assert "no suitable node" in files["cluster/status.json"]
    assert json.loads(files["cluster/raft.json"])["HasQuorum"]
    assert '"Event":"daemon.ready"' in files["nodes/host3/daemon.jsonl"]
    assert '"Event":"raft.' in files["nodes/host1/manager.jsonl"]
    assert hosts[3].address in files["nodes/host3/interfaces.txt"]
    assert f"{hosts[0].address}:51820" in files["nodes/host3/wireguard.txt"]
    assert "unreachable 251.0.0.0/12" in files["nodes/host3/routes.txt"]
    manager.skep("wireguard", "disable", "--yes")  # a later test runs an old release
    assert f"src {hosts[3].address}" in files["nodes/host3/routes.txt"]
    assert f"table inet skep-{hosts[3].name} " in files["nodes/host3/nftables.txt"]


def test_only_administrators_get_a_bundle_and_the_audit_log_has_it(hosts, deployer, tmp_path):
    refused = deployer.skep("doctor", "--bundle", str(tmp_path / "refused"), check=False)

    assert (refused.returncode, list(tmp_path.iterdir())) == (1, [])
    assert "permission denied" in refused.stderr
    make_bundle(hosts[0], tmp_path)
    audit = hosts[0].skep("audit", "--format={{.Operation}} {{.Result}}").splitlines()
    assert {"NodeDiagnostics refused", "ClusterDiagnostics succeeded"} <= set(audit)


def test_worker_reports_itself(hosts, tmp_path):
    files, missing, warnings = make_bundle(hosts[2], tmp_path)

    assert (list_nodes(files), list(missing)) == (["host2"], ["cluster"])
    assert "run the command on a manager" in warnings


def test_hung_node_and_old_release_are_named(hosts, tmp_path):
    (hosts[3].root / "daemon.json").write_text("{}")
    hosts[3].change_release(cache_release("0.3.0"))
    wait_until(lambda: "0.3.0" in hosts[0].skep("node", "ls"), "the old release's session")
    hosts[2].freeze()
    try:
        files, missing, warnings = make_bundle(hosts[0], tmp_path)
    finally:
        hosts[2].thaw()

    assert (list_nodes(files), sorted(missing)) == (
        ["host0", "host1"],
        ["node host2", "node host3"],
    )
    assert "release before 0.4.0" in missing["node host3"]
    assert "missing: node host2: " in warnings
    files, missing, _ = make_bundle(hosts[3], tmp_path)
    assert (list_nodes(files), sorted(missing)) == (["host3"], ["cluster", "node host3: report"])


def test_node_reports_itself_without_a_leader_a_manager_or_a_daemon(hosts, tmp_path):
    manager = hosts[0]
    hosts[1].crash()
    wait_until(lambda: is_leaderless(manager), "the loss of the quorum")

    files, missing, _ = make_bundle(manager, tmp_path)
    assert "host0" in list_nodes(files)
    assert "node host1" in missing
    assert not json.loads(files["cluster/raft.json"])["HasQuorum"]

    os.kill(manager.manager_pid(), signal.SIGSTOP)
    files, missing, _ = make_bundle(manager, tmp_path)
    assert list(missing) == ["cluster"]
    assert "manager-silent" in files["nodes/host0/doctor.json"]
    assert '"Event":"raft.' in files["nodes/host0/manager.jsonl"]

    manager.crash()
    files, missing, _ = make_bundle(manager, tmp_path, "env", f"SKEP_EXEC_ROOT={manager.root}/exec")
    assert list(missing) == ["all but this machine's logs"]
    assert '"Event":"daemon.ready"' in files["nodes/local/daemon.jsonl"]
    assert MARKER not in "".join(files.values())
