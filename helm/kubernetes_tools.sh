#!/usr/bin/env bash
# Install Kubernetes, etcd, CoreDNS and helm from conda-forge into build/kubernetes, if they are missing.
set -euo pipefail
cd "$(dirname "$0")/.."

[ ! -x build/kubernetes/bin/kubelet ] || exit 0
command -v micromamba >/dev/null || { echo "needs micromamba, to get Kubernetes from conda-forge" >&2; exit 1; }
micromamba create -q -y -p "$PWD/build/kubernetes" -c conda-forge \
    kubernetes-{server,node,client}=1.34 kubernetes-helm etcd coredns
