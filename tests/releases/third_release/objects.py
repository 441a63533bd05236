"""Secrets, monitoring, networks and stateful services, and the recovery of a cluster."""

from __future__ import annotations

from collections.abc import Sequence

from tests.releases.transcript import CREATE, REMOVE_SERVICES, Step

_PLACES = r"(?<=\.\d\.)[0-9a-z]{12}\b|host\d"
_USAGE = r"(?m)(?<=^web\.\d ).*|(?<=^host\d ).*|(?<=^web 3 ).*"
_IN_SHOP = "--label com.docker.stack.namespace=shop --constraint node.role==manager --init"
_RELOADER = "--stop-signal KILL busybox sh -c 'trap : HUP; while :; do sleep 1; done'"
_DEPLOY = "docker stack deploy --detach --resolve-image never -c stack.yml"
_LAN = "{{.Driver}} {{.Scope}} {{.Attachable}} {{json .ConfigFrom}} {{json .Options}}"
_REMOVE_LAN = Step(f"""
    docker network inspect -f '{_LAN}' lan
    docker service rm web
    await 'docker network rm lan'
    await '! docker network inspect lan && ! docker -H $WORKER_URL network inspect lan'
""")
# Nodes may skip the brief states of a task.
_MAIN_EVENTS = "| grep -E 'service create|container die|task failed'"

STEPS: Sequence[Step] = (
    Step(("monitoring.md", 2)),
    Step(("monitoring.md", 1)),
    Step("await 'api /cluster/overview | grep crash-loop'"),
    Step(("monitoring.md", 2)),
    REMOVE_SERVICES,
    Step(f"""
        {CREATE} --name shop_db {_IN_SHOP} busybox sh -c 'echo SELECT; exec sleep 1d'
        await 'docker service logs shop_db | grep SELECT'
        {CREATE} --name shop_web {_IN_SHOP} busybox sh -c 'echo GET; exec sleep 1d'
        await 'docker service logs shop_web | grep GET'
        replicas shop_web 1/1
    """),
    Step(("monitoring.md", 4), varying=_PLACES),
    Step(("api.md", 3)),
    REMOVE_SERVICES,
    Step(("monitoring.md", 6), {"-d ": "-d --stop-signal KILL "}),
    Step("""
        replicas web 3/3
        await "! api /cluster/stats/tasks | grep '.Usage.:null'"
        await "! api /cluster/stats/nodes | grep '.Usage.:null'"
    """),
    Step(("monitoring.md", 7), varying=_USAGE, is_sorted=True),
    Step(("monitoring.md", 9), output="types"),
    REMOVE_SERVICES,
    Step(("monitoring.md", 10), lines=slice(0, 1)),
    Step("""await "docker service ps report | grep Failed" """),
    Step(
        ("monitoring.md", 10), {"service=report": f"service=report {_MAIN_EVENTS}"},
        lines=slice(1, 2), varying=_PLACES, is_sorted=True,
    ),
    Step("echo first | docker config create first -"),
    Step(
        ("monitoring.md", 12), {"--no-follow": "--no-follow --filter type=config"},
        varying=r'(?<="Cursor":")[^"]*',
    ),
    Step("echo old > nginx.conf\necho new > new-nginx.conf"),
    Step(("secrets.md", 7), {"=signal nginx": f"=signal {_RELOADER}"}),
    Step("docker exec proxy.1 cat /etc/nginx/nginx.conf", output="docker too"),
    REMOVE_SERVICES,
    Step(f"""
        for name in {{certificate,key}}-{{1,2}}; do echo $name | docker secret create $name -; done
        {CREATE} --name web --label skep.secrets.change-mode=none \\
            --secret source=certificate-1,target=certificate --secret source=key-1,target=key web:1
        replicas web 1/1
    """, output="none"),
    Step(("secrets.md", 8), file="read-pair.sh"),
    Step(("secrets.md", 9)),
    Step("""
        await 'docker exec web.1 cat /run/secrets/key | grep key-2'
        docker exec -i web.1 sh < read-pair.sh
        docker service ps --format '{{.Name}} {{.DesiredState}}' web
    """, output="docker too"),
    Step(("secrets.md", 10)),
    Step("echo hush > db-password.txt"),
    Step(("secrets.md", 11), file="stack.yml"),
    Step(f"{_DEPLOY} variable"),
    Step(("secrets.md", 13), file="stack.yml"),
    Step(f"{_DEPLOY} keys\nreplicas variable_app 1/1\nreplicas keys_app 1/1"),
    Step("""
        docker exec app.1 cat /proc/1/environ | grep -z DB_PASSWORD | tr -d '\\0'
        docker exec variable_app.1 cat /proc/1/environ | grep -z DB_PASSWORD | tr -d '\\0'
        docker exec keys_app.1 cat /run/secrets/session-key | wc -c
        skep secret history keys_session-key
    """, output="docker too", varying=r"\b[0-9a-z]{12}\b"),
    REMOVE_SERVICES,
    Step("""
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \\
            -subj /CN=shop -keyout key.pem -out certificate.pem
        echo old > token.txt
        echo new > new-token.txt
    """),
    Step(("secrets.md", 14), varying=r"\b[0-9a-z]{12}\b"),
    Step("api /secrets/api-token/versions | grep -o 2040-01-31"),
    Step(("identity.md", 1)),
    Step(("privileges.md", 3)),
    Step(("privileges.md", 6), {"-d ": "-d --stop-signal KILL "}),
    Step("""
        replicas watcher 1/1
        await "docker service ps --no-trunc monitor | grep 'not allowed'"
        docker service ps --no-trunc --format '{{.Error}}' monitor
    """),
    REMOVE_SERVICES,
    Step(("docker-files.md", 1), varying=r"/\S*/data"),
    Step(("networks.md", 1)),
    Step("replicas web 3/3"),
    _REMOVE_LAN,
    Step(("networks.md", 2)),
    Step(("networks.md", 2), {"64/28": "80/28"}, host=1),
    Step(("networks.md", 3)),
    Step("replicas web 2/2"),
    _REMOVE_LAN,
    Step(("networks.md", 4)),
    Step("""
        await 'curl -fs http://127.0.0.1:8080/'
        curl -fsS http://$MANAGER:8080/
    """),
    REMOVE_SERVICES,
    Step(f"{CREATE} --name site --replicas 2 web:1\nreplicas site 2/2"),
    Step(("tasks.md", 2), {
        "8080:80": "8081:80 > forward.txt & await 'curl -fs http://127.0.0.1:8081/'\n"
        "curl -fsS http://127.0.0.1:8081/\nkill $!; wait $!\nhead -n 1 forward.txt"
    }, varying=_PLACES),
    REMOVE_SERVICES,
    Step("""
        docker context create host0 --docker host=$MANAGER_URL
        docker context create host1 --docker host=$WORKER_URL
        docker node update --availability pause host0
    """),
    Step(("stateful.md", 1), {"--quiet": "-d", "skep claim": "replicas db 2/2\nskep claim"}),
    Step("""
        docker exec db.1 sh -c 'echo row > /data/table'
        docker node update --availability active host0
    """),
    Step(
        ("stateful.md", 3), {"|\n ": "|"}, output="last line",
        setup="OLD=host1 NEW=host0; unset DOCKER_HOST",
    ),
    Step(("stateful.md", 4)),
    Step("""
        replicas db 2/2
        docker exec db.1 cat /data/table
        skep claim ls
    """, output="docker too"),
    REMOVE_SERVICES,
    Step(f"""
        docker node update --availability active host1
        {CREATE} --name diary --mount src=diary,dst=/data web:1
        replicas diary 1/1
    """),
    Step(("volumes.md", 2), output="none"),
    Step("""
        await "docker service ps diary | grep 'Shutdown  *Shutdown'"
        replicas diary 1/1
        for node in host0 host1; do docker node update --availability active $node; done
    """),
    REMOVE_SERVICES,
    Step(f"{CREATE} --name web -p 8080:80 web:1\nreplicas web 1/1"),
    Step(("scale.md", 1), output="none"),
    Step("await 'curl -fs http://127.0.0.1:8080/'"),
    REMOVE_SERVICES,
    Step(("operations.md", 1), {"prune ": "prune --force "}, lines=slice(2, 3)),
    Step(("swarm.md", 3), lines=slice(0, 1), output="none"),
    Step(("operations.md", 4), host=1),
    Step("cp $(dirname ${MANAGER_URL#unix://})/home/cluster.{bak,key} .", host=1),
    Step(("operations.md", 3), host=1, varying=r"\b\d[\d,.]*"),
    Step(("swarm.md", 2), host=1),
)  # fmt: skip
