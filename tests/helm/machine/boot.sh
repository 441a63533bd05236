#!/usr/bin/env bash
# boot.sh NUMBER: be machine 0, 1 or 2, at 10.232.0.1NUMBER. The first one has the control plane.
# /shared has the certificates and the images, and gets the logs.
set -euo pipefail

number=$1 pki=/shared/pki
start() { "$@" >"/shared/$1-$number.log" 2>&1 & }

mount --make-rshared /
mkdir -p /lib/modules /etc/cni/net.d
# The kubelet sets these for the whole kernel unless it finds its values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    file=$(mktemp)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
if [ -e /sys/fs/cgroup/cgroup.type ]; then # version 2: a group with children has no processes
    mkdir /sys/fs/cgroup/init
    for pid in 1 $$; do echo $pid >/sys/fs/cgroup/init/cgroup.procs; done
fi
echo 1 >/proc/sys/net/ipv4/ip_forward
for other in 0 1 2; do
    [ $other = "$number" ] || ip route add 10.244.$other.0/24 via 10.232.0.1$other
done

cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
 "ipam": {"type": "host-local", "subnet": "10.244.$number.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:test"
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
END
cat >/etc/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $pki/ca.crt}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.232.0.10]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%}
END
# Answers are kept for as long as with kubeadm's settings.
cat >/etc/Corefile <<END
.:53 {
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG kubernetes-super-admin@kubernetes
        ttl 30
    }
    cache 30
}
END

start containerd
if [ "$number" = 0 ]; then
    start etcd --data-dir /var/lib/etcd
    start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --allow-privileged \
        --authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/12 \
        --client-ca-file=$pki/ca.crt --kubelet-preferred-address-types=InternalIP \
        --tls-cert-file=$pki/apiserver.crt --tls-private-key-file=$pki/apiserver.key \
        --kubelet-client-certificate=$pki/apiserver-kubelet-client.crt \
        --kubelet-client-key=$pki/apiserver-kubelet-client.key \
        --service-account-issuer=https://kubernetes.default.svc \
        --service-account-key-file=$pki/sa.pub --service-account-signing-key-file=$pki/sa.key
fi
until ctr version >/dev/null && kubectl get --raw /readyz; do sleep 1; done
ctr -n k8s.io images import /shared/images.tar
if [ "$number" = 0 ]; then
    start kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false \
        --root-ca-file=$pki/ca.crt --service-account-private-key-file=$pki/sa.key
    start kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false
    start coredns -conf /etc/Corefile
fi
start kubelet --kubeconfig="$KUBECONFIG" --config=/etc/kubelet.yaml
start kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=nftables --cluster-cidr=10.244.0.0/16 \
    --conntrack-max-per-core=0
wait
