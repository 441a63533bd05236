FROM micromamba AS build
RUN micromamba create -q -y -p /go -c conda-forge go-nocgo=1.26
ARG VERSION
RUN --mount=type=cache,target=/root \
    CGO_ENABLED=0 GOTOOLCHAIN=local GOBIN=/out /go/bin/go install -ldflags='-s -w' \
    github.com/pocketbase/pocketbase/examples/base@v$VERSION

FROM debian:13 AS release
RUN install-packages sqlite3
COPY --from=build /out/base /pb/pocketbase
COPY --chmod=755 entrypoint.sh /pb/
EXPOSE 8080
ENTRYPOINT ["/pb/entrypoint.sh"]
CMD ["serve", "--http=0.0.0.0:8080", "--automigrate=false"]

FROM release AS broken
RUN mkdir /pb/pb_migrations \
    && echo 'migrate((app) => app.findCollectionByNameOrId("mistyped"))' >/pb/pb_migrations/1900000000_broken.js
