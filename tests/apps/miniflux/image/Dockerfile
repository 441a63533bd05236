FROM micromamba AS build
RUN micromamba create -q -y -p /go -c conda-forge go-nocgo=1.26
ARG VERSION
RUN --mount=type=cache,target=/root \
    CGO_ENABLED=0 GOTOOLCHAIN=local GOBIN=/out /go/bin/go install -ldflags='-s -w' miniflux.app/v2@v$VERSION

FROM debian:13 AS release
COPY --from=build /out/miniflux.app /usr/bin/miniflux
ENV LISTEN_ADDR=0.0.0.0:8080
EXPOSE 8080
USER 65534
CMD ["/usr/bin/miniflux"]

FROM release AS broken
ENV DATABASE_MAX_CONNS=many
