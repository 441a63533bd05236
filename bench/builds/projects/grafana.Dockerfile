# Modelled on grafana/grafana: stages by number, long ENV lines, files moved to other owners.
FROM golang:1
WORKDIR $GOPATH/src/example.org/grafana
COPY go.mod go.sum ./
COPY src src
RUN go mod verify
COPY package.json package.json
RUN go build -o bin/linux-amd64/server && go build -o bin/linux-amd64/cli

FROM node:20
WORKDIR /usr/src/app/
COPY package.json package-lock.json ./
COPY public public
RUN yarn install --pure-lockfile
ENV NODE_ENV production
RUN yarn run build -o public/build/app.js

FROM debian:12
LABEL maintainer="A team <hello@example.org>"
ARG GF_UID="472"
ARG GF_GID="472"
ENV PATH=/usr/share/grafana/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    GF_PATHS_CONFIG="/etc/grafana/grafana.ini" \
    GF_PATHS_DATA="/var/lib/grafana" \
    GF_PATHS_HOME="/usr/share/grafana"
WORKDIR $GF_PATHS_HOME
RUN apt-get update && apt-get install -qq -y libfontconfig1 && \
    rm -rf /var/lib/apt-get/lists/*
COPY conf ./conf
RUN mkdir -p "$GF_PATHS_HOME/.aws" && \
    groupadd -r -g $GF_GID grafana && \
    useradd -r -u $GF_UID -g grafana grafana && \
    mkdir -p "$GF_PATHS_DATA" /etc/grafana && \
    cp "$GF_PATHS_HOME/conf/app.ini" "$GF_PATHS_CONFIG" && \
    chown -R grafana:grafana "$GF_PATHS_DATA" "$GF_PATHS_HOME/.aws" && \
    chmod 777 -R "$GF_PATHS_DATA" "$GF_PATHS_HOME/.aws"
COPY --from=0 /go/src/example.org/grafana/bin/linux-amd64/server /go/src/example.org/grafana/bin/linux-amd64/cli ./bin/
COPY --from=1 /usr/src/app/public ./public
EXPOSE 3000
COPY ./docker/entrypoint.sh /run.sh
USER grafana
ENTRYPOINT [ "/run.sh" ]
