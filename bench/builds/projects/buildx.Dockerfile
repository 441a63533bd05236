# Modelled on docker/buildx: the context mounted over the working directory, stages named by the platform.
ARG GO_VERSION=1
FROM --platform=$BUILDPLATFORM alpine:3 AS xx
FROM --platform=$BUILDPLATFORM golang:${GO_VERSION} AS golatest
FROM golatest AS gobase
COPY --from=xx / /
RUN apk add --no-cache file git
ENV GOFLAGS=-mod=vendor
WORKDIR /src

FROM gobase AS version
RUN --mount=target=. \
  PKG=example.org/buildx VERSION=$(cat go.sum) REVISION=$(ls | wc -l); \
  echo "-X ${PKG}/version.Version=${VERSION}" | tee /tmp/.ldflags; \
  printf %s "${VERSION}" | tee /tmp/.version;

FROM gobase AS build
ENV CGO_ENABLED=0
ARG TARGETPLATFORM
RUN --mount=type=bind,target=. \
  --mount=type=cache,target=/root/.cache \
  --mount=type=cache,target=/go/pkg/mod \
  --mount=type=bind,source=/tmp/.ldflags,target=/tmp/.ldflags,from=version \
  set -x; xx-go build -o /usr/bin/buildx && cat /tmp/.ldflags >> /usr/bin/buildx

FROM scratch AS binaries-unix
COPY --from=build /usr/bin/buildx /
FROM binaries-unix AS binaries-darwin
FROM binaries-unix AS binaries-linux
FROM scratch AS binaries-windows
COPY --from=build /usr/bin/buildx /buildx.exe
FROM binaries-$TARGETOS AS binaries

FROM --platform=$BUILDPLATFORM alpine:3 AS releaser
WORKDIR /work
ARG TARGETPLATFORM
RUN --mount=from=binaries \
  --mount=type=bind,source=/tmp/.version,target=/tmp/.version,from=version \
  mkdir -p /out && cp buildx* "/out/buildx-$(cat /tmp/.version).$(echo $TARGETPLATFORM | sed 's/\//-/g')"

FROM scratch AS release
COPY --from=releaser /out/ /

FROM binaries
COPY --from=release / /release
