"""Programs that run their own workloads as containers: act, Nomad and minikube."""

from __future__ import annotations

import json

from tests.clients.machine import IMAGE, WEB_SERVER, Machine
from tests.support.waiting import wait_until


def test_act_runs_a_job_with_a_service_and_container_steps(machine: Machine) -> None:
    machine.write("web/Dockerfile", f"FROM {IMAGE}\nCMD {json.dumps(['sh', '-c', WEB_SERVER])}\n")
    machine.docker("build", "-t", "web", str(machine.home / "web"))
    machine.docker("pull", IMAGE)
    health = '--health-cmd "wget -qO- 127.0.0.1" --health-interval 1s --health-retries 60'
    job = {
        "runs-on": "linux",
        "container": IMAGE,
        "services": {"web": {"image": "web", "options": health}},
        "steps": [
            {"uses": "actions/checkout@v4"},  # act copies the directory, and downloads nothing
            {"run": 'echo "got $(wget -qO- web) and $(cat file)"', "shell": "sh"},
            {"uses": "./action"},
            {"uses": f"docker://{IMAGE}", "with": {"args": "cat by-action"}},
        ],
    }
    workflow = {"name": "test", "on": "push", "jobs": {"test": job}}
    machine.write("repo/.github/workflows/test.yml", json.dumps(workflow))
    machine.write("repo/file", "checkout")
    machine.write("repo/action/action.yml", "name: a\nruns: {using: docker, image: Dockerfile}\n")
    machine.write("repo/action/Dockerfile", f"FROM {IMAGE}\nCMD echo shared $((6*7)) >by-action\n")

    output = machine.run(
        "act", "-C", "repo", f"-Plinux={IMAGE}", "--pull=false", "--no-cache-server",
        f"--artifact-server-addr={machine.host.address}",
    )  # fmt: skip

    assert "| got hello and checkout" in output
    assert "| shared 42" in output
    assert machine.docker("ps", "-aq") == ""


def nomad_job(page: str) -> str:
    config = {
        "image": IMAGE,
        "command": "sh",
        "args": ["-c", f"cp /local/page /tmp; {WEB_SERVER}"],
        "ports": ["http"],
    }
    task = {
        "Name": "web",
        "Driver": "docker",
        "Config": config,
        "Templates": [{"EmbeddedTmpl": page, "DestPath": "local/page"}],
        "Resources": {"CPU": 20, "MemoryMB": 64},
    }
    network = {"ReservedPorts": [{"Label": "http", "Value": 8087, "To": 80}]}
    group = {"Name": "web", "Networks": [network], "Tasks": [task]}
    return json.dumps({"Job": {"ID": "web", "Datacenters": ["dc1"], "TaskGroups": [group]}})


def test_nomad_runs_updates_and_stops_a_job(machine: Machine) -> None:
    # Without the deny list, Nomad asks the metadata services of clouds about the machine.
    clouds = "env_aws,env_azure,env_digitalocean,env_gce,consul,vault"
    machine.write(
        "agent.hcl",
        f"""
        disable_update_check = true
        data_dir = "{machine.home}/data"
        log_level = "warn"
        consul {{
          auto_advertise = false
          client_auto_join = false
          server_auto_join = false
        }}
        client {{
          cgroup_parent = "/skep-{machine.host.name}/nomad"
          cpu_total_compute = 1000
          options = {{ "fingerprint.denylist" = "{clouds}", "driver.allowlist" = "docker" }}
        }}
        """,
    )

    def api(path: str) -> object:
        return json.loads(machine.fetch(f"http://127.0.0.1:4646/v1/{path}") or "null")

    def deploy(page: str) -> None:
        machine.run("nomad", "run", "-detach", "-json", machine.write("job.json", nomad_job(page)))
        wait_until(lambda: machine.fetch("http://127.0.0.1:8087/page") == page, page, 120)

    def memory_bytes() -> int:
        usage = api(f"client/allocation/{allocation}/stats")["ResourceUsage"]["MemoryStats"]
        return usage["Usage"]

    def started_tasks() -> int:
        states = api(f"allocation/{allocation}").get("TaskStates") or {"web": {"Events": []}}
        return sum(event["Type"] == "Started" for event in states["web"]["Events"])

    with machine.serve("nomad", "agent", "-dev", "-config=agent.hcl"):
        wait_until(lambda: bool(api("nodes")), "Nomad's client", 90)
        deploy("first")
        allocation = api("job/web/allocations")[0]["ID"]
        wait_until(lambda: started_tasks() == 1, "the task's state", 60)
        wait_until(lambda: memory_bytes() > 0, "the task's statistics", 60)
        wait_until(lambda: machine.run("nomad", "alloc", "logs", allocation) == "up\n", "the log")
        assert machine.run("nomad", "alloc", "exec", allocation, "cat", "/local/page") == "first"
        machine.run("nomad", "alloc", "restart", allocation)
        wait_until(lambda: started_tasks() == 2, "the restart", 60)
        deploy("second")
        machine.run("nomad", "stop", "-detach", "web")
        wait_until(lambda: machine.docker("ps", "-aq") == "", "the container's removal", 60)


def test_minikube_accepts_the_daemon(machine: Machine) -> None:
    # minikube refuses root, and --force would skip its check of the daemon's version too.
    as_user = ("unshare", "--user", "--map-user=1000", "--map-group=1000")

    output = machine.run(
        *as_user, "minikube", "start", "--driver=docker", "--dry-run", "--preload=false"
    )

    assert "dry-run validation complete" in output
