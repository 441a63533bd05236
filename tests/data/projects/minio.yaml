# The shape of minio/minio, docs/orchestration/docker-compose/docker-compose.yaml
version: "3.7"
services:
  minio1:
    <<: &minio
      image: $HUB/minio:$TAG
      command: server http://minio{1...4}/data{1...2}
      environment: {SECRET_KEY: swordfish}
      healthcheck: {test: [CMD, healthy], interval: 30s, timeout: 20s, retries: 3}
    volumes: ["disk1-1:/data1", "disk1-2:/data2"]
    ports: ["8130:8000"]
  minio2: {<<: *minio, volumes: ["disk2-1:/data1", "disk2-2:/data2"], ports: ["8131:8000"]}
  minio3: {<<: *minio, volumes: ["disk3-1:/data1", "disk3-2:/data2"], ports: ["8132:8000"]}
  minio4: {<<: *minio, volumes: ["disk4-1:/data1", "disk4-2:/data2"], ports: ["8133:8000"]}
volumes: {disk1-1: , disk1-2: , disk2-1: , disk2-2: , disk3-1: , disk3-2: , disk4-1: , disk4-2: }
