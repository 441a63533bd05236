#!/usr/bin/env bash
# A swarm of three managers on this machine, for trying Skep.
#   cluster.sh up      create it, or start the nodes that do not run
#   cluster.sh down    remove it, with all its data
#   SKEP_CLUSTER_NET      the first three numbers of its /24 network, 10.199.0 by default
#   SKEP_CLUSTER_ACCESS   if 1, open TLS ports and make two nodes workers, for logins and scopes
#   SKEP_CLUSTER_MANAGERS how many nodes of a new cluster are managers: 1, 2 or 3, the default
#   SKEP_CLUSTER_CGROUP   the parent cgroup of its containers, skep-cluster by default
#
# The nodes share a bridge in a network namespace of its own, and reach the internet through
# slirp4netns. So this machine's firewall and forwarding stay as they are.
set -euo pipefail
cd "$(dirname "$0")/.."

name=skep-cluster # of the Docker context, the host's interface and the bridge's namespace
cgroup=${SKEP_CLUSTER_CGROUP:-$name}
net=${SKEP_CLUSTER_NET:-10.199.0}
data=/var/lib/$name
run=/run/$name
has_access=${SKEP_CLUSTER_ACCESS:-0}
manager_count=${SKEP_CLUSTER_MANAGERS:-3}
nodes=(1 2 3)
manager=1 # the node that answers for the swarm

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

address() { echo "$net.1$1"; }
is_ready() { curl -sf --max-time 5 --unix-socket "$run/node$1.sock" http://skep/_ping >/dev/null; }
on_node() { "$docker" -H "unix://$run/node$1.sock" "${@:2}"; }

is_running() { # PIDFILE: the pid may belong to another process by now
    local pid
    pid=$(cat "$1" 2>/dev/null) && grep -qsa "$name" "/proc/$pid/cmdline"
}

create_network() {
    if [ -n "$(ip route show root "$net.0/24")" ]; then
        fail "This machine already has a route to $net.0/24." \
            "Choose another network: make cluster SKEP_CLUSTER_NET=10.198.0"
    fi
    mkdir -p "$run"
    ip netns add "$name"
    ip -n "$name" link add lan up type bridge
    ip link add "$name" up type veth peer name host netns "$name"
    ip address add "$net.1/24" dev "$name"
    ip -n "$name" link set host master lan up
    for node in "${nodes[@]}"; do
        ip netns add "$name-$node"
        ip -n "$name" link add "node$node" up master lan type veth peer name eth0 netns "$name-$node"
        ip -n "$name-$node" address add "$(address "$node")/24" dev eth0
        ip -n "$name-$node" link set lo up
        ip -n "$name-$node" link set eth0 up
    done
    echo "nameserver $net.3" >"$run/resolv.conf"
    connect_to_internet || echo "slirp4netns did not start, so the nodes cannot pull images." >&2
}

connect_to_internet() { # slirp4netns is the router at .2 and the name server at .3
    setsid slirp4netns --cidr "$net.0/24" --disable-host-loopback \
        --netns-type path "/run/netns/$name" internet >"$run/slirp4netns.log" 2>&1 </dev/null &
    echo $! >"$run/slirp4netns.pid"
    disown
    until ip -n "$name" link set internet master lan up 2>/dev/null; do
        kill -0 $! 2>/dev/null || return 1
        sleep 0.05
    done
    for node in "${nodes[@]}"; do ip -n "$name-$node" route add default via "$net.2"; done
}

list_tcp_flags() { # FILE: --host replaces the file's hosts, so they are repeated as flags
    .venv/bin/python - "$1" <<'END' 2>/dev/null || true # the daemon reports a damaged file
import json, sys
for host in json.load(open(sys.argv[1], "rb")).get("hosts") or ():
    if host.startswith("tcp://"):
        print(f"--host={host}")
END
}

start_node() {
    local node=node$1 tcp_flags
    mkdir -p "$data" "$run/$node"
    [ -e "$data/$node.json" ] || echo '{}' >"$data/$node.json"
    mapfile -t tcp_flags < <(list_tcp_flags "$data/$node.json")
    # The shell is process 1 of the node: when it exits, the kernel kills the node's containers and
    # drops their mounts, as a power cut would.
    # shellcheck disable=SC2016 # the inner shell expands these
    setsid nsenter --net="/run/netns/$name-$1" \
        unshare --uts --pid --kill-child --mount-proc --propagation slave bash -ec '
            echo "$1" >/proc/sys/kernel/hostname
            mount -t tmpfs tmpfs "$2/$1"
            [ ! -e /etc/resolv.conf ] || mount --bind "$2/resolv.conf" /etc/resolv.conf
            ulimit -n "$(ulimit -Hn)"
            "${@:3}" &
            wait $!' - "$node" "$run" \
        .venv/bin/skep daemon --host "unix://$run/$node.sock" "${tcp_flags[@]}" \
        --config-file "$data/$node.json" \
        --data-root "$data/$node" --exec-root "$run/$node" --pidfile "$run/$node/skep.pid" \
        --cgroup-parent "/$cgroup" >>"$data/$node.log" 2>&1 </dev/null &
    echo $! >"$run/$node.pid"
    disown
}

wait_for_node() {
    for _ in $(seq 1200); do
        is_ready "$1" && return
        kill -0 "$(cat "$run/node$1.pid")" 2>/dev/null || break
        sleep 0.1
    done
    fail "node$1 did not start. The end of its log:" "$(tail -n 20 "$data/node$1.log")"
}

form_swarm() {
    local role
    on_node 1 swarm init --advertise-addr "$(address 1)" >/dev/null
    for node in "${nodes[@]:1}"; do
        role=manager
        [ "$node" -le "$manager_count" ] || role=worker
        join_swarm "$node" "$(on_node 1 swarm join-token -q "$role")"
    done
}

join_swarm() { # on a slow machine, a join outlasts its command
    local error
    error=$(on_node "$1" swarm join --token "$2" "$(address 1):2377" 2>&1) && return
    for _ in $(seq 240); do
        case $(on_node "$1" info --format '{{.Swarm.LocalNodeState}}') in
            active) return ;;
            pending) sleep 0.5 ;;
            *) break ;;
        esac
    done
    fail "node$1 did not join." "$error"
}

find_manager() {
    local node
    for node in "${nodes[@]}"; do
        if [ "$(on_node "$node" info --format '{{.Swarm.ControlAvailable}}')" = true ]; then
            echo "$node"
            return
        fi
    done
    return 1
}

is_swarm_ready() { # NODE: as this node sees it
    local states
    states=$(on_node "$1" node ls --format '{{.Status}} {{.ManagerStatus}}' 2>/dev/null) &&
        ! grep -qvE '^Ready( Leader| Reachable| )$' <<<"$states"
}

wait_for_swarm() { # the user may have demoted node1
    for _ in $(seq 240); do
        manager=$(find_manager) && is_swarm_ready "$manager" && return
        manager=${manager:-1}
        sleep 0.25
    done
    echo "Not all nodes are ready; their logs are in $data." >&2
}

make_workers() { # a scope runs nothing on managers
    for node in "${nodes[@]:1}"; do
        on_node 1 node demote "node$node" >/dev/null
        for _ in $(seq 240); do
            [ "$(on_node "$node" info --format '{{.Swarm.ControlAvailable}}')" = true ] || break
            sleep 0.25
        done
    done
    wait_for_swarm
}

import_images() {
    local archive=$run/web.tar
    packaging/demo_rootfs.sh >"$archive"
    for version in 1 2 3 bad; do
        on_node 1 import -c "ENV VERSION=$version" -c 'CMD ["/www/serve"]' - "web:$version" \
            <"$archive" >/dev/null
    done
    on_node 1 save web >"$archive"
    for node in "${nodes[@]:1}"; do on_node "$node" load -q <"$archive" >/dev/null; done
    rm "$archive"
}

up() {
    docker=$(packaging/docker_cli.sh) || fail "The cluster needs the docker command."
    [[ $manager_count == [123] ]] || fail "SKEP_CLUSTER_MANAGERS must be 1, 2 or 3."
    local is_new=
    if [ ! -e "$data/created" ]; then
        # A half-made cluster is removed; one that may have the user's data never is.
        is_new=1
        down >/dev/null
        trap 'down >/dev/null' EXIT
    fi
    [ -e "/run/netns/$name" ] || create_network
    for node in "${nodes[@]}"; do is_running "$run/node$node.pid" || start_node "$node"; done
    for node in "${nodes[@]}"; do wait_for_node "$node"; done
    if [ -n "$is_new" ]; then
        import_images
        form_swarm
        touch "$data/created"
    fi
    trap - EXIT
    "$docker" context inspect "$name" >/dev/null 2>&1 ||
        "$docker" context create "$name" --description "Skep's three nodes on this machine" \
            --docker "host=unix://$run/node1.sock" >/dev/null 2>&1
    wait_for_swarm
    [ "$has_access" = 0 ] || make_workers
    on_node "$manager" node ls
    cat <<END

The nodes are at $(address 1), $(address 2) and $(address 3). Each has the images web:1, web:2, web:3 and web:bad.
To point docker and skep at the cluster:
  export DOCKER_HOST=unix://$run/node$manager.sock
For docker alone:
  docker context use $name
To remove it: make down
END
    if [ "$has_access" = 0 ]; then
        echo "For logins, scopes and the hosted dashboard: make cluster SKEP_CLUSTER_ACCESS=1"
    else
        echo
        .venv/bin/skep -H "unix://$run/node1.sock" cluster tls --workers --dashboard
    fi
}

stop_process() { # PIDFILE
    is_running "$1" || return 0
    local pid children
    pid=$(cat "$1")
    # Process 1 of a node exits last, and unshare waits for it.
    children=$(pgrep -P "$pid") || children=$pid
    # shellcheck disable=SC2086 # one pid a word
    kill -KILL $children 2>/dev/null || true
    while is_running "$1"; do sleep 0.05; done
}

remove_cgroups() { # the kernel frees a cgroup a moment after its last process
    for _ in $(seq 100); do
        find /sys/fs/cgroup/{,*/}"$cgroup" -depth -type d -delete 2>/dev/null || true
        compgen -G "/sys/fs/cgroup/*/$cgroup" >/dev/null || [ -e "/sys/fs/cgroup/$cgroup" ] || return 0
        sleep 0.1
    done
    echo "The cgroup $cgroup is still in use, and was not removed." >&2
}

down() {
    [ -e "$data" ] || [ -e "$run" ] || return 0
    for pidfile in "$run"/*.pid; do stop_process "$pidfile"; done
    ip link delete "$name" 2>/dev/null || true
    for namespace in "$name" "${nodes[@]/#/$name-}"; do
        ip netns delete "$namespace" 2>/dev/null || true
    done
    remove_cgroups
    rm -rf --one-file-system "$data" "$run"
    if docker=$(command -v docker); then
        "$docker" context rm -f "$name" >/dev/null 2>&1 || true
    fi
    echo "The cluster and its data are removed."
}

[ "$(id -u)" -eq 0 ] || fail "The cluster runs as root: use sudo."
case ${1:-} in
up | down) "$1" ;;
*) fail "usage: cluster.sh up|down" ;;
esac
