# A machine of the tests' Kubernetes. Its programs are mounted at /kubernetes.
FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends \
    containerd containernetworking-plugins nftables iptables iproute2 tini
COPY boot.sh /
ENV PATH=$PATH:/kubernetes/bin KUBECONFIG=/shared/super-admin.conf
VOLUME /var/lib
ENTRYPOINT ["tini", "--", "bash", "/boot.sh"]
