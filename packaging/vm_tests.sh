#!/usr/bin/env bash
# Run tests in a small virtual machine with Debian's kernel: for features that the host's kernel lacks
# (IPsec ESP, WireGuard, cgroup v2, AppArmor, SELinux). Installs nothing: missing packages are
# downloaded and unpacked below $VM_CACHE. The guest sees the host's root directory, read-only,
# under an in-memory overlay; it has no external network. Its init is systemd.
#   vm_tests.sh [ARGS...]       pytest with these arguments; without any, tests/vm and encrypted networks
#   vm_tests.sh --shell 'CMD'   a bash command instead of pytest
#   VM_CACHE    where packages go, build/vm by default
#   VM_CPUS     2     VM_MEMORY   3G     VM_LIMIT    timeout of one boot in seconds, 3600
#   VM_LSM      apparmor (the default) or selinux; a kernel runs only one of them
#   VM_ACCEL    kvm or tcg; kvm if the CPU supports it. tcg is 10-20 times slower.
# Needs Debian or Ubuntu, root, and busybox-static.
set -euo pipefail
cd "$(dirname "$0")/.."

repository=$PWD
cache=$(realpath -m "${VM_CACHE:-build/vm}")
cpus=${VM_CPUS:-2}
memory=${VM_MEMORY:-3G}
limit=${VM_LIMIT:-3600}
guest_packages=(systemd dbus dbus-user-session libpam-systemd apparmor secilc rootlesskit slirp4netns uidmap)
default_tests=(tests/vm tests/integration/node/test_overlay_encryption.py
    tests/integration/node/test_encryption_fails_closed.py tests/integration/cluster/test_encrypted_networks.py)

fail() {
    echo "$*" >&2
    exit 1
}

check_machine() {
    [ "$(id -u)" -eq 0 ] || fail "The machine's root directory is this one's: it needs root."
    command -v apt-get >/dev/null && command -v dpkg >/dev/null ||
        fail "Packages are taken from Debian or Ubuntu, by apt-get and dpkg."
    command -v busybox >/dev/null || fail "Missing: busybox-static"
    case $repository in
        /tmp/* | /run/*) fail "In the machine $repository would be hidden by a fresh directory." ;;
    esac
    [ -x .venv/bin/python ] || fail "Missing: .venv (packaging/environment.sh dev)"
}

unpack() { # unpack TARGET PACKAGE...: download packages and unpack them there
    local target=$1 package
    shift
    mkdir -p "$cache/debs" "$target"
    (cd "$cache/debs" && apt-get download -q "$@" >/dev/null 2>&1) ||
        { apt-get update -q >/dev/null && (cd "$cache/debs" && apt-get download -q "$@" >/dev/null); }
    for package in "$cache"/debs/*.deb; do
        dpkg -x "$package" "$target"
    done
    rm -rf "$cache/debs"
}

fetch_kernel() {
    local package
    [ -e "$cache/kernel/.whole" ] && return
    echo "Fetching a kernel"
    package=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9].*\)/\1/p')
    rm -rf "$cache/kernel"
    unpack "$cache/kernel" "$package"
    # With a merged /usr, the modules are under /usr.
    [ -d "$cache/kernel/lib/modules" ] || mv "$cache/kernel/usr/lib" "$cache/kernel/lib"
    version=$(basename "$cache"/kernel/lib/modules/*)
    (cd "$cache/kernel" && busybox depmod -b "$cache/kernel" "$version")
    touch "$cache/kernel/.whole"
}

fetch_qemu() {
    command -v qemu-system-x86_64 >/dev/null && return
    if [ ! -e "$cache/qemu/.whole" ]; then
        echo "Fetching qemu"
        rm -rf "$cache/qemu"
        # shellcheck disable=SC2046 # the package names must be split
        unpack "$cache/qemu" $(apt-get install -s --no-install-recommends qemu-system-x86 |
            awk '/^Inst/ { print $2 }')
        touch "$cache/qemu/.whole"
    fi
}

fetch_guest_packages() { # only the guest gets them: on the host, apparmor would load profiles
    local missing
    missing=$(apt-get install -s --no-install-recommends --no-upgrade "${guest_packages[@]}" |
        awk '/^Inst/ { print $2 }')
    [ -e "$cache/guest.list" ] && [ "$(cat "$cache/guest.list")" = "$missing" ] && return
    rm -rf "$cache/guest" "$cache/guest.list"
    mkdir "$cache/guest"
    # shellcheck disable=SC2086 # the package names must be split
    [ -z "$missing" ] || unpack "$cache/guest" $missing
    tar -C "$cache/guest" --exclude=./usr/share/{doc,locale,man} -cf "$cache/guest.tar" .
    echo "$missing" >"$cache/guest.list"
}

qemu() {
    local found=$cache/qemu/usr
    if command -v qemu-system-x86_64 >/dev/null; then
        qemu-system-x86_64 "$@"
    else
        LD_LIBRARY_PATH=$found/lib/x86_64-linux-gnu:$cache/qemu/lib/x86_64-linux-gnu \
            "$found/bin/qemu-system-x86_64" -L "$found/share/qemu" -L "$found/share/seabios" "$@"
    fi
}

make_initramfs() { # busybox, kernel modules, and a script that mounts the real root
    local root=$cache/first modules=$cache/kernel/lib/modules/$version module
    rm -rf "$root"
    mkdir -p "$root/bin" "$root/lib/modules/$version"
    cp "$(command -v busybox)" "$root/bin/busybox"
    cp "$modules"/modules.{dep,alias,symbols} "$root/lib/modules/$version/"
    for module in virtio_pci 9pnet_virtio 9p overlay; do
        grep -E "/$module\.ko:" "$modules/modules.dep"
    done | tr ':' ' ' | xargs -n1 | sort -u | while read -r module; do
        install -D "$modules/$module" "$root/lib/modules/$version/$module"
    done
    cat >"$root/init" <<'INIT'
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
export PATH=/bin
mkdir -p /proc /lower /upper /new
mount -t proc proc /proc
for module in virtio_pci 9pnet_virtio 9p overlay; do modprobe $module; done
share() { mount -t 9p -o trans=virtio,version=9p2000.L,msize=512000,$3 $1 $2; }
share root /lower ro,cache=loose
mount -t tmpfs -o size=80% layer /upper
mkdir /upper/up /upper/work
mount -t overlay -o lowerdir=/lower,upperdir=/upper/up,workdir=/upper/work root /new
for directory in tmp run dev/shm; do
    mkdir -p /new/$directory
    mount -t tmpfs $directory /new/$directory
done
mkdir -p /new/lib/modules /new/run/vm
share modules /new/lib/modules ro,cache=loose
share vm /new/run/vm rw
[ -e /new/sbin/modprobe ] || ln -s /bin/busybox /new/sbin/modprobe
umount /proc
exec switch_root /new /bin/bash /run/vm/start
INIT
    chmod 755 "$root/init"
    (cd "$root" && find . | busybox cpio -o -H newc 2>/dev/null | gzip -1 >"$cache/first.gz")
}

write_init() { # the first process on the real root; it has systemd run the commands from standard input
    rm -f "$shared/status"
    cp "$cache/guest.tar" "$shared/"
    cat >"$shared/start" <<'START'
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
tar -C / --keep-directory-symlink --no-overwrite-dir -xf /run/vm/guest.tar
chmod 1777 /tmp
chmod 755 /run
# The guest has neither the host's disks nor its services, and is not a container.
rm -f /etc/fstab /etc/hostname /etc/machine-id /.dockerenv
touch /etc/machine-id
echo skep-vm >/etc/hostname
for directory in /etc/systemd/system /lib/systemd/system-generators \
    /lib/systemd/system/{sysinit,sockets,timers}.target.wants; do
    mkdir -p $directory
    busybox mount -t tmpfs -o mode=755 empty $directory
done
grep -q ^messagebus: /etc/passwd || systemd-sysusers
cat >/etc/systemd/system/tests.service <<'UNIT'
[Unit]
Wants=dbus.service systemd-journald.service
After=dbus.service

[Service]
ExecStart=/bin/bash -c 'bash /run/vm/command; echo $? >/run/vm/status; sync; busybox poweroff -f'
Environment=HOME=/root LANG=C.UTF-8 SKEP_TEST_VM=1
StandardOutput=tty
LimitNOFILE=65536
TasksMax=infinity
Delegate=yes
UNIT
exec /lib/systemd/systemd --unit=tests.service
START
    cat >"$shared/command"
}

accelerator() {
    if [ -n "${VM_ACCEL:-}" ]; then
        echo "$VM_ACCEL"
    elif [ -w /dev/kvm ] && grep -qwE 'vmx|svm' /proc/cpuinfo; then
        echo kvm
    else
        echo tcg
    fi
}

# For an emulated machine; together they halve the time that Python takes to start.
#   erms, fsrm off      `rep movsb` is emulated byte by byte
#   mitigations         unnecessary, because the emulator does not execute speculatively
#   tsc                 the only clock that is read without leaving the guest
#   no_timer_check      on a busy host, an emulated timer is late, not missing
emulated_cpu=max,erms=off,fsrm=off
emulated_kernel="mitigations=off clocksource=tsc tsc=reliable no_timer_check"

boot() { # boot LSM: return the exit status of the guest's command
    local accel cpu=$emulated_cpu kernel=$emulated_kernel
    accel=$(accelerator)
    if [ "$accel" = kvm ]; then
        cpu=host
        kernel=
    fi
    timeout --foreground "$limit" \
        bash -c "$(declare -f qemu); cache='$cache'; qemu \"\$@\"" qemu \
        -accel "$accel" -cpu "$cpu" -smp "$cpus" -m "$memory" -nographic -no-reboot -nic none \
        -kernel "$cache"/kernel/boot/vmlinuz-* -initrd "$cache/first.gz" \
        -append "console=ttyS0 quiet panic=-1 edd=off lsm=yama,$1 $kernel" \
        -virtfs "local,path=/,mount_tag=root,security_model=none,readonly=on,multidevs=remap" \
        -virtfs "local,path=$cache/kernel/lib/modules,mount_tag=modules,security_model=none,readonly=on" \
        -virtfs "local,path=$shared,mount_tag=vm,security_model=none" </dev/null || true
    return "$(cat "$shared/status" 2>/dev/null || echo 1)"
}

run_tests() { # run_tests LSM ARGS...
    local lsm=$1 patience=1
    shift
    [ "$(accelerator)" = tcg ] && patience=10
    write_init <<<"cd '$repository'; export PATH=$(dirname "${docker:-/bin/docker}"):\$PATH
export SKEP_TEST_PATIENCE=${SKEP_TEST_PATIENCE:-$patience}
.venv/bin/pytest --no-namespaces -p no:cacheprovider -o timeout=$((120 * patience)) $(printf '%q ' "$@")"
    boot "$lsm"
}

check_machine
fetch_kernel
fetch_qemu
fetch_guest_packages
version=$(basename "$cache"/kernel/lib/modules/*)
make_initramfs
# This takes seconds on the host, and minutes in the guest.
.venv/bin/python -m compileall -q -x skep/dashboard/web skep protos engine manager agent tests || true
docker=$(packaging/docker_cli.sh || true)
shared=$(mktemp -d "$cache/run-XXXXXX")
trap 'rm -rf "$shared"' EXIT
if [ "${1:-}" = --shell ]; then
    write_init <<<"cd '$repository'; $2"
    boot "${VM_LSM:-apparmor}"
elif [ $# -gt 0 ]; then
    run_tests "${VM_LSM:-apparmor}" "$@"
else
    status=0
    run_tests apparmor --ignore tests/vm/test_selinux.py "${default_tests[@]}" || status=$?
    run_tests selinux tests/vm/test_selinux.py || status=$?
    exit "$status"
fi
