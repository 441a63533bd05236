# forward_ports.sh HOST_IP SOCKET PROTOCOL/PORT...: forward these ports of the pod to its machine,
# as soon as the daemon at SOCKET is in the swarm.
host=$1 socket=$2
shift 2
until /usr/lib/skep/bin/python3 /etc/skep/settings/join_swarm.py --check "$socket" 2>/dev/null; do
    sleep 2
done
case $host in
    *:*) family=ip6 settings=ipv6 ;;
    *) family=ip settings=ipv4 ;;
esac
echo 1 >/proc/sys/net/$settings/conf/all/forwarding
nft -f - <<END
table $family skep {
    chain arriving { type nat hook prerouting priority dstnat; }
    chain passing { type filter hook forward priority filter; policy drop; ct status dnat accept; }
    chain leaving { type nat hook postrouting priority srcnat; ct status dnat masquerade; }
}
END
for port; do
    nft add rule $family skep arriving "${port%/*}" dport "${port#*/}" dnat to "$host"
done
