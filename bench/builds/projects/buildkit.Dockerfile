# Modelled on moby/buildkit: unreachable stages, cross builds, a stage mounted writable, setuid bits.
ARG RUNC_VERSION=1.2
ARG BUILDKIT_TARGET=daemon
ARG ALPINE_VERSION=3
FROM --platform=$BUILDPLATFORM alpine:${ALPINE_VERSION} AS git
RUN apk add --no-cache git
FROM --platform=$BUILDPLATFORM golang:1 AS gobuild-minimal
RUN apt-get update && apt-get install -y file
FROM gobuild-minimal AS gobuild-cross-amd64
RUN exit 1
FROM gobuild-minimal AS gobuild-amd64-amd64
FROM gobuild-minimal AS gobuild-arm64-arm64
FROM gobuild-cross-amd64 AS gobuild-amd64-arm64
FROM gobuild-$BUILDARCH-$TARGETARCH AS gobuild-base

FROM git AS runc-src
ARG RUNC_VERSION
WORKDIR /usr/src
RUN mkdir runc && cd runc && echo "$RUNC_VERSION" > main.go

FROM gobuild-base AS runc
WORKDIR $GOPATH/src/example.org/runc
ARG TARGETPLATFORM
RUN --mount=from=runc-src,src=/usr/src/runc,target=. --mount=target=/root/.cache,type=cache \
  cat main.go > /usr/bin/runc && chmod 755 /usr/bin/runc

FROM gobuild-base AS containerd
WORKDIR /go/src/example.org/containerd
RUN --mount=from=runc-src,src=/usr/src/runc,readwrite --mount=target=/root/.cache,type=cache \
  echo changed >> main.go && mkdir /out && cp main.go /out/containerd && cp main.go /out/containerd-shim

FROM scratch AS binaries-linux-helper
COPY --from=runc /usr/bin/runc /buildkit-runc
FROM binaries-linux-helper AS binaries-linux
COPY --from=containerd /out/* /
FROM binaries-$TARGETOS AS binaries

FROM alpine:${ALPINE_VERSION} AS export
RUN apk add --no-cache fuse3 && ln -s fusermount3 /usr/bin/fusermount
COPY docker/entrypoint.sh /usr/bin/
VOLUME /var/lib/buildkit

FROM export AS buildkit-oci
COPY --from=missing.stage /usr/bin/missing /usr/bin/
FROM export AS buildkit-daemon
COPY --from=binaries / /usr/bin/
RUN chmod u+s /usr/bin/buildkit-runc \
  && adduser -D -u 1000 user \
  && mkdir -p /run/user/1000 /home/user/.local/tmp \
  && chown -R user /run/user/1000 /home/user \
  && echo user:100000:65536 | tee /etc/subuid | tee /etc/subgid
USER 1000:1000
ENV HOME /home/user
ENV XDG_RUNTIME_DIR=/run/user/1000
ENTRYPOINT ["buildkitd"]

FROM buildkit-${BUILDKIT_TARGET}
