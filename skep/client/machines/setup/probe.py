"""Test the ports between machines, before Skep is installed on them.

The programs are in Perl, which every Debian system has. A listener answers with a token, so that
another machine with the same private address is not mistaken for the target.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.facts import Port
from skep.client.machines.machine import Machine, run_in_parallel, run_on_all
from skep.client.machines.setup.core.hosts import Cluster, Host
from skep.client.machines.setup.core.paths import (
    Path,
    Probes,
    list_paths_to_hosts,
    list_paths_to_managers,
)

TIMEOUT_S: Final = 5

# A raw socket gets a copy of each datagram that has passed the firewall, even if WireGuard has the
# port. Its filter admits only those that begin with "skep".
LISTEN: Final = r"""
exec perl - "$@" <<'PERL'
use strict; use Socket; use IO::Select; use IO::Socket::INET; use POSIX ();
my ($token, @ports) = @ARGV;
my ($sockets, %udp, @listening) = (IO::Select->new);
for (@ports) {
    my ($number, $protocol) = split '/';
    $udp{$number} = 1, next if $protocol eq 'udp';
    my $socket = IO::Socket::INET->new(LocalPort => $number, Listen => 128, ReuseAddr => 1,
        Blocking => 0) or next;
    $sockets->add($socket);
    push @listening, $_;
}
socket(my $raw, AF_INET, SOCK_RAW, 17) or die "cannot test UDP ports: $!\n";
my $filter = pack '(SCCL)*',
    0xb1,0,0,0, 0x40,0,0,8, 0x15,0,1,0x736b6570, 0x06,0,0,512, 0x06,0,0,0;
setsockopt($raw, SOL_SOCKET, 26, pack('S x![P] P', 5, $filter));
$sockets->add($raw);
defined(my $pid = fork) or die "cannot fork: $!\n";
if ($pid) {
    open(my $file, '>', "/run/skep-probe.$pid");
    print "$pid @listening\n";
    exit;
}
POSIX::setsid();
open STDIN, '<', '/dev/null'; open STDOUT, '>', '/dev/null'; open STDERR, '>', '/dev/null';
$0 = 'skep-probe';
$SIG{PIPE} = 'IGNORE';
$SIG{ALRM} = sub { unlink "/run/skep-probe.$$"; exit };
alarm 180;
while (1) {
    for my $socket ($sockets->can_read) {
        if ($socket != $raw) {
            my $peer = $socket->accept or next;
            print $peer "seen $token ", $peer->peerhost, "\n";
            next;
        }
        recv($raw, my $packet, 512, 0) or next;
        my ($from, $to) = unpack 'x12 a4 a4', $packet;
        my ($source, $port, $text) = unpack 'n n x4 a*', substr $packet, (ord($packet) & 15) * 4;
        next unless $udp{$port} && $text eq "skep-probe $token";
        my $reply = "seen $token " . inet_ntoa($from) . "\n";
        socket(my $out, AF_INET, SOCK_RAW, 17) or next;
        bind($out, pack_sockaddr_in(0, $to));
        send($out, pack('n4', $port, $source, 8 + length $reply, 0) . $reply, 0,
            pack_sockaddr_in(0, $from));
    }
}
PERL
"""
# Each argument is "IP PORT/PROTOCOL TOKEN". Without a token, an accepted connection is enough.
SEND: Final = r"""
exec perl - "$@" <<'PERL'
use strict; use Socket; use IO::Select; use IO::Socket::IP;
my ($timeout, @paths) = @ARGV;
$| = 1;
for my $index (0 .. $#paths) {
    defined(my $pid = fork) or die "cannot fork: $!\n";
    next if $pid;
    alarm $timeout;
    my ($ip, $port, $protocol, $token) = split m{[ /]}, $paths[$index];
    my ($socket, $reply);
    if ($protocol eq 'tcp') {
        $socket = IO::Socket::IP->new(PeerHost => $ip, PeerPort => $port) or exit;
        print("$index\n"), exit unless $token;
        sysread $socket, $reply, 512;
    } else {
        socket($socket, AF_INET, SOCK_DGRAM, 0) or exit;
        do { send $socket, "skep-probe $token", 0, pack_sockaddr_in($port, inet_aton($ip)) }
            until IO::Select->new($socket)->can_read(0.3);
        recv $socket, $reply, 512, 0;
    }
    print "$index $1\n" if $reply =~ /^seen $token (\d+\.\d+\.\d+\.\d+)$/;
    exit;
}
1 while wait > 0;
PERL
"""
STOP: Final = r"""
is_listener() { grep -qs '^skep-probe' "/proc/$1/cmdline"; }
for file in /run/skep-probe.${1:-*}; do
    pid=${file##*.}
    if is_listener "$pid"; then kill -9 "$pid" || true; fi
    while is_listener "$pid"; do sleep 0.05; done
    rm -f "$file"
done
"""


class _Listener(Struct, frozen=True):
    pid: str
    token: str
    tcp_ports: Sequence[str]


def stop_stale_listeners(machine: Machine) -> None:
    """End the listeners of an interrupted command, which would look like ports in use."""
    machine.run(STOP)


def probe_paths(cluster: Cluster, hosts: Sequence[Host], machines: Mapping[str, Machine]) -> Probes:
    """Test the ports in both directions. `machines` has the hosts and managers by their names."""
    listeners: dict[str, _Listener] = {}
    ports = {host.name: cluster.list_ports(NodeRole.MANAGER) for host in hosts}
    ports |= {m.name: cluster.node_ports for m in cluster.managers if m.name in machines}

    def listen(name: str) -> None:
        token = secrets.token_hex(16)
        pid, *tcp_ports = machines[name].run(LISTEN, token, *map(str, ports[name])).stdout.split()
        listeners[name] = _Listener(pid, token, tcp_ports)

    try:
        run_on_all(listen, ports)
        # The managers' answers reveal a machine's public address, which is then tested too.
        probes = _send_all(list_paths_to_managers(cluster, hosts), machines, listeners)
        return probes | _send_all(list_paths_to_hosts(cluster, hosts, probes), machines, listeners)
    finally:
        run_in_parallel(lambda name: machines[name].run(STOP, listeners[name].pid), [*listeners])


def _send_all(
    paths: Iterable[Path], machines: Mapping[str, Machine], listeners: Mapping[str, _Listener]
) -> Probes:
    by_source: dict[str, list[Path]] = {}
    for path in paths:
        by_source.setdefault(path.source, []).append(path)

    def send(source: str) -> Probes:
        own = by_source[source]
        targets = (f"{p.ip} {p.port} {_get_token(listeners.get(p.target), p.port)}" for p in own)
        lines = machines[source].run(SEND, str(TIMEOUT_S), *targets).stdout.splitlines()
        seen = {index: ip for index, _, ip in (line.partition(" ") for line in lines)}
        opened = {path: seen[str(i)] for i, path in enumerate(own) if str(i) in seen}
        return Probes(opened, tuple(path for path in own if path not in opened))

    probes = Probes()
    for result in run_on_all(send, by_source):
        probes |= result
    return probes


def _get_token(listener: _Listener | None, port: Port) -> str:
    """Return the token that answers at a port; "" if the node's own daemon has the port."""
    if listener is None or (port.protocol == "tcp" and str(port) not in listener.tcp_ports):
        return ""
    return listener.token
