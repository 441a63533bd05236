# Modelled on go-gitea/gitea: the whole context below GOPATH, old ENV lines, modes changed late.
FROM golang:1 AS build-env
ARG GOPROXY
ENV GOPROXY ${GOPROXY:-direct}
ARG VERSION
ARG TAGS="sqlite extra"
ENV TAGS "bindata $TAGS"
RUN apk --no-cache add build-base git
COPY . ${GOPATH}/src/example.org/app
WORKDIR ${GOPATH}/src/example.org/app
RUN if [ -n "${VERSION}" ]; then echo "${VERSION}" > VERSION; fi \
 && go build -o app

FROM alpine:3
LABEL maintainer="someone@example.org"
EXPOSE 22 3000
RUN apk --no-cache add \
    bash \
    curl \
    s6
RUN addgroup \
    -S -g 1000 \
    git && \
  adduser \
    -S -H -D \
    -h /data/git \
    -u 1000 \
    -G git \
    git && \
  echo "git:*" >> /etc/shadow
ENV USER git
ENV APP_CUSTOM /data/app
VOLUME ["/data"]
ENTRYPOINT ["/usr/bin/entrypoint"]
CMD ["/bin/s6-svscan", "/etc/s6"]
COPY docker/rootfs /
COPY --from=build-env /go/src/example.org/app/app /app/app
COPY --from=build-env /go/src/example.org/app/docker/entrypoint.sh /usr/bin/entrypoint
RUN chmod 700 /usr/bin/entrypoint /app/app
RUN chmod 644 /etc/services/*/run
