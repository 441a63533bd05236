# The shape of conduktor/kafka-stack-docker-compose, zk-multiple-kafka-single.yml
version: "2.1"
services:
  zoo1:
    <<: &zoo {image: $HUB/zookeeper:$TAG, environment: {SERVERS: "1=zoo1:2888 2=zoo2:2888 3=zoo3:2888"}}
    hostname: zoo1
    ports: ["8121:8000"]
    volumes: ["./state/zoo1/data:/data", "./state/zoo1/log:/datalog"]
  zoo2: {<<: *zoo, hostname: zoo2, ports: ["8122:8000"], volumes: ["./state/zoo2/data:/data", "./state/zoo2/log:/datalog"]}
  zoo3: {<<: *zoo, hostname: zoo3, ports: ["8123:8000"], volumes: ["./state/zoo3/data:/data", "./state/zoo3/log:/datalog"]}
  kafka1:
    image: $HUB/kafka:$TAG
    hostname: kafka1
    ports: ["8124:8000"]
    environment: {LISTENERS: "IN://kafka1:19092,OUT://${HOST_IP:-127.0.0.1}:9092", BROKER_ID: 1}
    volumes: ["./state/kafka1/data:/var/lib/kafka/data"]
    depends_on: [zoo1, zoo2, zoo3]
---
name: zk-multiple-kafka-single.yml
