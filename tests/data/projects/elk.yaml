# The shape of deviantony/docker-elk, docker-compose.yml
version: "3.2"
services:
  elasticsearch:
    build: {context: elasticsearch/}
    volumes:
      - {type: bind, source: ./elasticsearch/main.yml, target: /usr/share/elasticsearch/config/main.yml, read_only: true}
      - {type: volume, source: index, target: /usr/share/elasticsearch/data}
    ports: ["8113:8000"]
    environment: {discovery.type: single-node, JAVA_OPTS: -Xmx256m -Xms256m}
    networks: [elk]
  logstash:
    build: {context: logstash/}
    volumes: [{type: bind, source: ./logstash/pipeline, target: /usr/share/logstash/pipeline}]
    ports: ["8114:8000/tcp", "8114:8000/udp"]
    networks: [elk]
    depends_on: [elasticsearch]
  kibana:
    build: {context: kibana/}
    volumes: [{type: bind, source: ./kibana/main.yml, target: /usr/share/kibana/config/main.yml, read_only: true}]
    ports: ["8115:8000"]
    networks: [elk]
    depends_on: [elasticsearch]
networks: {elk: {driver: bridge}}
volumes: {index: }
---
files:
  elasticsearch/main.yml: search
  elasticsearch/Dockerfile: FROM $HUB/app:$TAG
  logstash/pipeline/main.conf: pipe
  logstash/Dockerfile: FROM $HUB/app:$TAG
  kibana/main.yml: boards
  kibana/Dockerfile: FROM $HUB/app:$TAG
