"""Read the facts of a machine, with only the programs that every Debian system has."""

from __future__ import annotations

import time
from typing import Final

from skep.client.machines.core.facts import Facts, parse_facts
from skep.client.machines.machine import Machine

SCRIPT: Final = r"""
set +e
exec 2>/dev/null
echo '=== values'
echo "hostname $(uname -n)"
(
    [ -e /etc/os-release ] && . /etc/os-release
    echo "system $ID$VERSION_ID"
    echo "system_name ${PRETTY_NAME:-$(uname -s)}"
)
echo "architecture $(dpkg --print-architecture)"
echo "boot_id $(cat /proc/sys/kernel/random/boot_id)$(cat /etc/machine-id)"
data=/var/lib/skep
[ -d $data ] || data=/var/lib
echo "free_kib $(df -Pk $data | awk 'NR == 2 { print $4 }')"
echo "docker_group $(getent group docker | cut -d: -f4)"
[ -d /run/systemd/system ] && echo systemd
[ -c /dev/net/tun ] && echo tun
[ -S /run/skep.sock ] && echo daemon
[ -e /var/lib/skep/swarm/node.json ] && echo swarm_state
[ -e /var/lib/docker/swarm/docker-state.json ] && pidof -s dockerd >/dev/null && echo docker_swarm
index=/lib/modules/$(uname -r)
[ -s "$index/modules.dep" ] && echo module_index
echo '=== modules'
for name in overlay veth bridge nf_tables vxlan wireguard; do
    grep -q "/$name\.ko" "$index/modules.dep" "$index/modules.builtin" ||
        [ -d /sys/module/$name ] && echo $name
done
echo '=== packages'
dpkg-query -W -f '${db:Status-Status} ${Package} ${Version}\n'
echo '=== programs'
for name in skep docker apt-get; do path=$(command -v $name) && echo "$name $path"; done
echo '=== fib_trie'
grep -B1 'host LOCAL' /proc/net/fib_trie
echo '=== routes'
cat /proc/net/route
for protocol in tcp udp; do
    echo "=== $protocol"
    cat /proc/net/$protocol /proc/net/${protocol}6 | awk '$4 == "0A" || $4 == "07" { print $2, $4 }'
done
echo '=== clock'
date +%s
"""


def read_facts(machine: Machine) -> Facts:
    """Return the facts of a machine. Errors: SkepError."""
    output = machine.run(SCRIPT).stdout
    return parse_facts(output, time.time())
