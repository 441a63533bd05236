# Modelled on moby/moby: stages picked by an argument, small tool stages gathered in one.
ARG CROSS="false"
ARG GO_VERSION=1
ARG GOLANG_IMAGE="golang:${GO_VERSION}"

FROM ${GOLANG_IMAGE} AS base
RUN echo 'Keep-Downloaded-Packages "true";' > /etc/keep-cache
ARG APT_MIRROR
RUN sed -i "s/debian/${APT_MIRROR:-deb.example.org}/g" /etc/os-release
ENV GO111MODULE=off

FROM base AS registry
WORKDIR /go/src/example.org/registry
ARG REGISTRY_VERSION=v2.3.0
RUN --mount=type=cache,target=/root/.cache/go-build \
    --mount=type=tmpfs,target=/go/src/ \
        set -x \
        && echo "$REGISTRY_VERSION" > /go/src/version \
        && mkdir -p /build \
        && case $(uname -m) in \
               x86_64|aarch64) \
               cp /go/src/version /build/registry-v2; \
                ;; \
           esac

FROM base AS cross-false
FROM --platform=linux/amd64 base AS cross-true
RUN exit 1
FROM cross-${CROSS} AS dev-base

FROM dev-base AS tini
COPY /docker/10-first.sh /docker/20-second.sh /
RUN --mount=type=cache,sharing=locked,id=apt-tini,target=/var/cache/apt-get \
        apt-get update && apt-get install -y cmake
RUN PREFIX=/build sh /10-first.sh && mkdir /build && echo tini > /build/tini

FROM scratch AS vpnkit
COPY --from=registry /build/registry-v2 /build/vpnkit.x86_64

FROM dev-base AS dev
RUN groupadd -r docker
RUN useradd --create-home --gid docker -u 1000 -d /home/unprivileged unprivileged \
 && mkdir -p /home/unprivileged/.local/share/docker \
 && chown -R unprivileged /home/unprivileged
RUN ln -sfv /go/src/.bashrc ~/.bashrc || ln -sf /go/src/.bashrc /.bashrc
COPY --from=tini     /build/ /usr/local/bin/
COPY --from=registry /build/ /usr/local/bin/
COPY --from=vpnkit   /build/ /usr/local/bin/
ENV PATH=/usr/local/cli:$PATH
WORKDIR /go/src/example.org/docker
VOLUME /var/lib/docker
VOLUME /home/unprivileged/.local/share/docker
ENTRYPOINT ["hack/dind"]

FROM dev AS final
COPY . /go/src/example.org/docker
