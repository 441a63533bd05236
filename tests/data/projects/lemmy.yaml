# The shape of LemmyNet/lemmy, docker/docker-compose.yml
version: "3.3"
x-all: &all
  image: $HUB/app:$TAG
  restart: always
  networks: [inner, outer]
  logging: {driver: json-file, options: {max-size: 50m, max-file: 4}}
services:
  proxy: {<<: *all, ports: ["8137:8000"], volumes: ["./nginx.conf:/etc/nginx/templates/site.template:ro,Z"], depends_on: [pictrs, lemmy-ui]}
  lemmy:
    build: {context: ../, dockerfile: docker/Dockerfile}
    restart: always
    networks: [inner, outer]
    hostname: lemmy
    environment: ['LOG="warn,server=debug"']
    volumes: ["./lemmy.hjson:/config/config.hjson:Z"]
    depends_on: [postgres, pictrs]
  lemmy-ui: {<<: *all, networks: [inner], depends_on: [lemmy]}
  pictrs: {<<: *all, hostname: pictrs, networks: [inner], user: "991:991", volumes: ["./volumes/pictrs:/mnt:Z"]}
  postgres: {<<: *all, image: $HUB/postgres:$TAG, hostname: postgres, ports: ["8138:8000"], volumes: ["./volumes/postgres:/var/lib/postgresql/data:Z"]}
networks: {outer: , inner: {driver: bridge, internal: true}}
---
files: {nginx.conf: proxy, lemmy.hjson: "{database: {host: postgres}}", ../docker/Dockerfile: "FROM $HUB/app:$TAG"}
warnings: ["if nodes have selinux-enabled, use volumes"]
