# Skep as an image: a whole node, or a manager alone.
#   make deb FOR=debian12
#   docker build -t skep -f packaging/image/Dockerfile .
#   docker run -d --name skep --privileged -v skep:/var/lib/skep skep
#   docker exec skep skep version
FROM scratch AS package
ARG TARGETARCH
ARG PACKAGE=dist/skep_*~debian12_$TARGETARCH.deb
COPY $PACKAGE /skep.deb

FROM debian:12-slim
# Mounted, the package is in no layer.
RUN --mount=from=package,target=/mnt apt-get update \
    && apt-get install -y --no-install-recommends /mnt/skep.deb tini iproute2 kmod nftables \
    && apt-get clean && rm -rf /var/lib/apt/lists/*
# Layers of containers cannot lie on layers of containers.
VOLUME /var/lib/skep
EXPOSE 2377/tcp 2378/tcp 4789/udp
# Monitors of containers become children of the first process, which must collect them.
ENTRYPOINT ["tini", "-s", "--", "skep"]
CMD ["daemon"]
