#!/usr/bin/env bash
# Install the third-party programs that the tests run into build/clients.
#   client_programs.sh [PART...]    default: all parts
# A part is installed again when its versions or sources change. Go, Maven and Node.js come from
# conda-forge where the machine lacks them. Exits 69 if that needs micromamba and there is none.
set -euo pipefail
cd "$(dirname "$0")/.."

top=$PWD/build/clients
jobs=$PWD/tests/clients/jobs
export PATH=$top/tools/bin:$PATH

fail() {
    echo "client_programs.sh: $*" >&2
    exit 1
}

need_micromamba() { # need_micromamba PACKAGE...
    command -v micromamba >/dev/null && return
    echo "client_programs.sh: cannot install $* from conda-forge without micromamba on PATH." >&2
    exit 69
}

conda_install() { # conda_install PREFIX PACKAGE...
    local verb=create
    need_micromamba "${@:2}"
    [ ! -d "$1/conda-meta" ] || verb=install
    micromamba "$verb" -q -y -p "$1" -c conda-forge "${@:2}" ||
        fail "cannot install ${*:2} from conda-forge."
}

install_tool() { # install_tool NAME PACKAGE...
    need_micromamba "${@:2}"
    echo "$1 is missing; taking it from conda-forge." >&2
    conda_install "$top/tools" "${@:2}"
    hash -r
}

need_go() {
    go version 2>/dev/null | grep -qE 'go1\.(2[7-9]|[3-9][0-9])' || install_tool "Go 1.27 or newer" go-nocgo=1.27
}

need_maven() {
    { command -v mvn && command -v javac; } >/dev/null || install_tool "Maven with a JDK" maven openjdk=25
}

need_node() {
    { command -v npm && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; } >/dev/null 2>&1 ||
        install_tool "Node.js 26 or newer" nodejs=26
}

# Each install_PART runs in the part's directory, which has a copy of tests/clients/jobs/PART.

install_conda() { # Nomad's licence is not open source from 1.7 on
    conda_install "$PWD/env" act=0.2.87 crane=0.21.6 dive=0.13.1 minikube=1.38.1 nomad=1.6.3 \
        opentofu=1.11.5 redis-server=8.8.0 syft=1.44.0 terraform-provider-docker=4.2.0 traefik=3.7.1
}

# `make test` needs only the parts from here to oidc.

install_traefik() {
    conda_install "$PWD/env" traefik=3.7.1
}

install_vault() { # its licence is not open source, so it is only run in tests
    conda_install "$PWD/env" vault=2.0.1
}

install_postgresql() {
    conda_install "$PWD/env" postgresql=18.6
}

install_postgresql17() {
    conda_install "$PWD/env" postgresql=17.10
}

install_locale() { # that of PostgreSQL's image
    localedef -i en_US -f UTF-8 "$PWD/en_US.utf8"
}

install_redis() {
    conda_install "$PWD/env" redis-server=8.8.0
}

install_mariadb() {
    "$top/../../packaging/take_packages.sh" bookworm "$PWD/tree" mariadb-{server,client}{,-core} \
        libaio1 liburing2 libpmem1 libnuma1 libndctl6 libdaxctl1 libkmod2 ||
        fail "cannot download Debian's packages of MariaDB; this needs apt-get and dpkg."
    ln -s tree/usr env
}

install_gunicorn() { # with a driver for PostgreSQL; needs system_python
    "$top/system_python/env/bin/pip" install -q --disable-pip-version-check --only-binary=:all: \
        --target env gunicorn==27.0.1 psycopg2-binary==2.9.13
}

install_patroni() { # with its libraries, and the etcd of Debian 13; needs system_python
    local pip=("$top/system_python/env/bin/pip" install -q --disable-pip-version-check --target env/lib)
    "${pip[@]}" patroni==4.1.6 python-etcd==0.4.5 psycopg2-binary==2.9.13 cryptography==51.0.1
    "$top/../../packaging/take_packages.sh" trixie "$PWD/tree" 'etcd-server=3.5.*' ||
        fail "cannot download Debian's package of etcd; this needs apt-get and dpkg."
    install -D -t env/bin tree/usr/bin/etcd
}

install_system_python() { # the distribution's, on which earlier releases and the members of a group run
    local own=$top/../../.venv/bin/python python=/usr/bin/python3
    "$python" -c 'import ensurepip, tomllib' 2>/dev/null || python=$own
    "$python" -m venv env
    "$own" "$top/../../packaging/deb/collect.py" skep-engine >needed
    env/bin/pip install -q --disable-pip-version-check -c "$top/../../constraints.txt" \
        -r needed immutables==0.21 pyroute2 'setuptools>=77'
}

install_rclone() { # an S3 server; Debian's rclone is too old to be one
    conda_install "$PWD/env" rclone=1.73.3
}

install_restic() { # the newest, beside the distribution's
    conda_install "$PWD/env" restic=0.18.1
}

install_cosign() {
    conda_install "$PWD/env" cosign=3.0.4
}

install_actionlint() {
    conda_install "$PWD/env" actionlint=1.7.12 shellcheck
}

install_helm() {
    conda_install "$PWD/env" kubernetes-helm=4.2.0
}

install_notation() { # neither Debian nor conda-forge has it
    need_go
    local module=github.com/notaryproject/notation@v1.3.2 target=$PWD/env/bin/notation
    export GOTOOLCHAIN=local CGO_ENABLED=0 GOFLAGS=-buildvcs=false
    go mod download "$module"
    go build -C "$(go env GOMODCACHE)/$module" -o "$target" ./cmd/notation
}

install_plugins() { # test plugins on Docker's helper library
    need_go
    export GOTOOLCHAIN=local CGO_ENABLED=0 GOFLAGS=-buildvcs=false
    go mod tidy
    go build -ldflags='-s -w' -o env/bin/plugins .
}

install_csi() { # a storage driver on the CSI specification's bindings
    build_go
    mkdir -p env/bin
    mv program env/bin/csi
}

install_oidc() { # npm's oidc-provider
    install_node
    mkdir -p env/bin
    ln -s "$(command -v node)" env/bin/node
}

install_faketime() { # for shifted clocks; with Debian 12's build, Python's time.sleep fails
    SOURCES=1 "$top/../../packaging/take_packages.sh" trixie "$PWD/source" faketime ||
        fail "cannot download Debian's source of faketime; this needs apt-get and dpkg."
    make -s -C source/faketime/src libfaketimeMT.so.1
    install -D source/faketime/src/libfaketimeMT.so.1 env/lib/libfaketime.so
}

install_mysql() { # for `make test-soak`
    conda_install "$PWD/env" mysql-server=9.6.0 mysql-client=9.6.0
}

install_mysql8() { # for `make test-soak`: a dump of an older major version
    conda_install "$PWD/env" mysql-server=8.0.33 mysql-client=8.0.33
}

install_mariadb105() { # for `make test-soak`: a dump of an older major version
    "$top/../../packaging/take_packages.sh" bullseye "$PWD/tree" mariadb-{server,client}{,-core}-10.5 \
        libaio1 libsnappy1v5 libssl1.1 ||
        fail "cannot download Debian's packages of MariaDB; this needs apt-get and dpkg."
    ln -s tree/usr env
}

install_mongodb() { # for `make test-soak` and `test-apps`; its licence is not open source, so it is only run in tests
    conda_install "$PWD/env" mongodb=8.0.23 mongo-tools=100.13.0
}

install_mongosh() { # for `make test-soak` and `test-apps`; neither Debian nor conda-forge has it
    echo '{"dependencies": {"mongosh": "2.5.0"}}' >package.json
    install_node
    mkdir -p env/bin
    ln -s "$(command -v node)" "$PWD/node_modules/.bin/mongosh" env/bin
}

install_debian13() { # HAProxy and restic of Debian 13; HAProxy is linked to that release's own libraries
    local take=$top/../../packaging/take_packages.sh libraries loader
    { "$take" trixie "$PWD/tree" restic haproxy libc6 libcrypt1 libgcc-s1 libjemalloc2 liblua5.4-0 libopentracing1 \
        libopentracing-c-wrapper0t64 libpcre2-8-0 libssl3t64 libstdc++6 libzstd1 zlib1g &&
        "$take" bookworm "$PWD/patchelf" patchelf; } ||
        fail "cannot download Debian's packages of HAProxy and restic; this needs apt-get and dpkg."
    libraries=$(realpath tree/usr/lib/*-linux-gnu*)
    loader=$(patchelf/usr/bin/patchelf --print-interpreter tree/usr/sbin/haproxy)
    install -D -t env/bin tree/usr/sbin/haproxy tree/usr/bin/restic
    patchelf/usr/bin/patchelf --set-interpreter "$libraries/${loader##*/}" --force-rpath --set-rpath "$libraries" env/bin/haproxy
    env/bin/haproxy -v >/dev/null && env/bin/restic version >/dev/null || fail "Debian 13's HAProxy or restic does not run here."
}

install_nomad() { # for `make bench-peers`; its licence is not open source, so it is only run there
    conda_install "$PWD/env" nomad=1.11.3
}

install_keycloak() { # for `make test-keycloak`
    need_maven
    mvn -q -B dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:26.4.0:tar.gz -DoutputDirectory=.
    mkdir env
    tar -xzf keycloak-*.tar.gz -C env --strip-components=1
    rm keycloak-*.tar.gz
    ln -s "$(command -v java)" env/bin/java
}

install_prometheus() { # the stable suite keeps this upstream version
    "$top/../../packaging/take_packages.sh" trixie "$PWD/tree" 'prometheus=2.53.*' ||
        fail "cannot download Debian's package of Prometheus; this needs apt-get and dpkg."
}

install_python() {
    "$top/../../.venv/bin/python" -m venv env
    env/bin/pip install -q --disable-pip-version-check --no-compile \
        ansible==12.3.0 docker==7.1.0 jsondiff==2.2.1
}

install_windows() { # a Python for Windows with the client's libraries, which Wine runs
    need_micromamba python
    micromamba create -q -y -p "$PWD/env" --platform win-64 -c conda-forge python=3.11 ||
        fail "cannot install a Python for Windows from conda-forge."
    "$top/../../.venv/bin/python" -m pip install -q --disable-pip-version-check --no-compile \
        --target env/Lib/site-packages --platform win_amd64 --python-version 3.11 --only-binary=:all: \
        -c "$top/../../constraints.txt" h11 msgspec pyyaml wsproto
}

install_node() {
    need_node
    npm install --no-package-lock --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error
}

install_java() {
    need_maven
    mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib
}

build_go() {
    need_go
    export GOTOOLCHAIN=local CGO_ENABLED=0 GOFLAGS=-buildvcs=false
    go mod tidy
    go build -o program .
}
install_moby() { build_go; }
install_cadvisor() { build_go; }

fingerprint() { # the part's function, and the files that it installs from
    {
        declare -f "install_$1"
        cat "$jobs/$1"/{go.mod,*.go,package.json,pom.xml} 2>/dev/null || true
        [ "$1" != system_python ] || cat constraints.txt
    } | sha256sum
}

[ $# -gt 0 ] || set -- conda prometheus python node java moby cadvisor windows
for part; do
    declare -F "install_$part" >/dev/null || fail "there is no part $part."
    wanted=$(fingerprint "$part")
    [ "$(cat "$top/$part/.installed" 2>/dev/null)" != "$wanted" ] || continue
    echo "Installing build/clients/$part"
    rm -rf "${top:?}/$part"
    mkdir -p "$top/$part"
    [ ! -d "$jobs/$part" ] || cp -r "$jobs/$part/." "$top/$part"
    (
        cd "$top/$part"
        "install_$part"
        echo "$wanted" >.installed
    )
done
