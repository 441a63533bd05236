# The shape of jitsi/docker-jitsi-meet, docker-compose.yml
x-all: &all
  image: $HUB/app:$TAG
  restart: ${RESTART:-unless-stopped}
  read_only: true
  tmpfs: ["/run:size=16M,mode=1750,exec", "/tmp:size=16M,mode=1777,noexec"]
  environment: [PUBLIC_URL, UNSET_OPTION]
  networks: {meet.jitsi: }
services:
  web:
    <<: *all
    ports: ["${HTTP_PORT}:8000"]
    volumes: ["${CONFIG}/web:/config:Z", "${CONFIG}/storage/web:/storage:Z", "${CONFIG}/storage/transcripts:/transcripts:ro,z"]
    depends_on: [jvb]
  prosody:
    <<: *all
    expose: ["${XMPP_PORT:-5222}"]
    volumes: ["${CONFIG}/prosody/config:/config:Z", "${CONFIG}/storage/prosody:/var/lib/prosody:Z"]
    networks: {meet.jitsi: {aliases: ["${XMPP_SERVER:-xmpp.meet.jitsi}"]}}
  jicofo: {<<: *all, ports: ["127.0.0.1:8118:8000"], volumes: ["${CONFIG}/jicofo:/config:Z"], depends_on: [prosody]}
  jvb: {<<: *all, ports: ["8119:8119/udp", "127.0.0.1:8120:8000"], volumes: ["${CONFIG}/jvb:/config:Z"], depends_on: [prosody]}
networks: {meet.jitsi: }
---
files: {.env: "CONFIG=~/.meet\nHTTP_PORT=8117\nPUBLIC_URL=https://meet.example.com"}
warnings: ["if nodes have selinux-enabled, use volumes"]
