#!/usr/bin/env bash
# Install the programs that Skep depends on, where they are missing.
#   system_packages.sh run       for the daemon; exits 1 if one cannot be installed
#   system_packages.sh cluster   also for `make cluster`
#   system_packages.sh test      also for the tests; a missing one is only reported
#   system_packages.sh bench     also for the benchmarks
#   system_packages.sh clients   also for `make test-clients`
#   system_packages.sh dashboard only for building and linting the dashboard
#   system_packages.sh release   only for `make release`
# Installs through apt as root; otherwise prints which packages to install.
set -euo pipefail

purpose=${1:-run}
missing=()

need() { # need PACKAGE TEST...: record the package as missing unless the test command succeeds
    local package=$1
    shift
    "$@" >/dev/null 2>&1 || missing+=("$package")
}
has() { command -v "$1"; }
has_library() { # on some systems ldconfig is only on root's PATH
    /sbin/ldconfig -p | grep -F "$1"
}
is_static_busybox() { [ -x /bin/busybox ] && ! ldd /bin/busybox 2>/dev/null | grep -F '=>'; }
has_init() { has docker-init || has tini || has catatonit; }
has_wireguard_go() { has wireguard-go || has wireguard; }
has_wine64() { [ -x /usr/lib/wine/wine64 ]; }
has_server() { has "$1" || [ -x "/usr/sbin/$1" ]; }

if [ "$purpose" = dashboard ]; then
    need nodejs has node
    need npm has npm
elif [ "$purpose" = release ]; then
    need ca-certificates test -s /etc/ssl/certs/ca-certificates.crt
    need git has git
    need openssh-client has ssh-keygen
else
    need runc has runc
    need conmon has conmon
    need nftables has nft
    need libnftables1 has_library libnftables.so.1
    need iproute2 has ip
    need procps has ps
    need busybox-static is_static_busybox
    need tini has_init
    need curl has curl
    need ca-certificates test -d /etc/ssl/certs
    need haproxy has_server haproxy
    need rsync has rsync
    need restic has restic
    need openssh-client has ssh
    need wireguard-tools has wg
    need wireguard-go has_wireguard_go
    if [ "$purpose" != run ]; then need slirp4netns has slirp4netns; fi
    if [ "$purpose" = cluster ]; then need openssl has openssl; fi
fi
if [ "$purpose" = release ] || [ "$purpose" = test ]; then
    need apt-utils has apt-ftparchive
    need gpg has gpg
    need gpg-agent has gpg-agent
fi
if [ "$purpose" = test ]; then # for libfaketime
    need gcc has cc
    need libc6-dev test -e /usr/include/time.h
fi
if [ "$purpose" = clients ] && [ "$(uname -m)" = x86_64 ]; then
    need wine64 has_wine64
    need wine has wine
fi
if [ "$purpose" = bench ]; then
    need wrk has wrk
    need iperf3 has iperf3
    need nghttp2-client has h2load
fi
# Ubuntu has Chromium only as a snap.
if [ "$purpose" = test ] && ! grep -qsE '^ID(_LIKE)?=.*ubuntu' /etc/os-release; then
    need chromium has chromium
    need fonts-inter test -d /usr/share/fonts/opentype/inter
fi
if [ "$purpose" = test ] || [ "$purpose" = bench ]; then
    need crun has crun
    need rootlesskit has rootlesskit
    need uidmap has newuidmap
    need docker-registry has docker-registry
    need skopeo has skopeo
    need apache2-utils has htpasswd
    need openssl has openssl
    need docker-compose has docker-compose
    need iptables has iptables
    need git has git
    need pipx has pipx
    need xz-utils has xz
    need libatomic1 has_library libatomic.so.1 # for Playwright
    need strace has strace
    need tcpdump has tcpdump
    need prometheus has prometheus
    need pebble has pebble
    need knot has_server knotd
    need pdns-server has_server pdns_server
    need pdns-backend-sqlite3 test -d /usr/share/pdns-backend-sqlite3
    need nginx-light has_server nginx
    need debootstrap has debootstrap
    need locales test -e /usr/share/i18n/locales/en_US
    need e2fsprogs has_server mkfs.ext4
    need xfsprogs has_server mkfs.xfs
    need openssh-server has_server sshd
    need rclone has rclone
    need sqlite3 has sqlite3
    need fuse3 has fusermount
    need zsh has zsh
    need fish has fish
fi
[ ${#missing[@]} -eq 0 ] && exit 0

if [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null; then
    echo "Installing: ${missing[*]}"
    export DEBIAN_FRONTEND=noninteractive
    # Do not leave a registry or web server running that its package started.
    policy=/usr/sbin/policy-rc.d
    if [ ! -e "$policy" ]; then
        printf '#!/bin/sh\nexit 101\n' >"$policy"
        chmod 755 "$policy"
        trap 'rm -f "$policy"' EXIT
    fi
    [ -e /etc/haproxy/haproxy.cfg ] && had_haproxy=1 || had_haproxy=
    apt-get install -y -q --no-install-recommends "${missing[@]}" >/dev/null 2>&1 || {
        apt-get update -q
        apt-get install -y -q --no-install-recommends "${missing[@]}"
    }
    # Skep starts HAProxy itself. A service that the user has configured stays as it is.
    if [ -z "$had_haproxy" ] && [[ " ${missing[*]} " = *" haproxy "* ]]; then
        systemctl disable -q haproxy.service 2>/dev/null || true
        systemctl stop haproxy.service 2>/dev/null || true
    fi
    # Tests start their own sshd on loopback; the machine must not get an open port.
    if [[ " ${missing[*]} " = *" openssh-server "* ]]; then
        systemctl disable -q --now ssh.service ssh.socket 2>/dev/null || true
    fi
    # The same goes for the name servers.
    for package in knot pdns-server; do
        if [[ " ${missing[*]} " = *" $package "* ]]; then
            systemctl disable -q --now "${package%-server}.service" 2>/dev/null || true
        fi
    done
    exit 0
fi

{
    echo "These Debian/Ubuntu packages are missing: ${missing[*]}"
    echo "Install them as root:  apt-get install ${missing[*]}"
} >&2
if [ "$purpose" = test ] || [ "$purpose" = bench ]; then
    echo "Going on without them: what needs them will be skipped." >&2
    exit 0
fi
[ "$purpose" != release ] || exit 1
for package in "${missing[@]}"; do
    case $package in
        haproxy) users="services with the label skep.http.port" ;;
        rsync) users="moves of volumes" ;;
        restic) users="backups to a repository" ;;
        openssh-client) users="backups over SFTP" ;;
        wireguard-*) users="clusters that use WireGuard" ;;
        *) exit 1 ;;
    esac
    notes+=("Going on without $package: only $users need it.")
done
printf '%s\n' "${notes[@]}" >&2
