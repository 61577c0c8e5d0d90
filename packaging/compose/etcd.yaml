# Three nodes on etcd, without authentication: docker compose -f etcd.yaml up --wait
# Clients on the host connect to localhost:9092, and those in containers to node-1:19092.
# The console is at http://localhost:9644.
name: quorate-etcd

x-node: &node
  image: quorate
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 180s
  depends_on: [etcd]

x-environment: &environment
  QUORATE_CONSENSUS: etcd
  QUORATE_CONSENSUS_ETCD_ENDPOINTS: http://etcd:2379
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  QUORATE_CONSOLE_ENABLE: "true"

services:
  # Production needs three members: the metadata cannot change while this one is down.
  etcd:
    build: etcd
    image: quorate-etcd
    pull_policy: never
    restart: unless-stopped
    command: [etcd]
    environment:
      ETCD_DATA_DIR: /var/lib/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    volumes: ["etcd:/var/lib/etcd"]

  node-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://node-1:19092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    volumes: ["node-1:/var/lib/quorate"]

  node-2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9102,INTERNAL://node-2:19092
    ports: ["127.0.0.1:9102:9092", "127.0.0.1:9645:9644"]
    volumes: ["node-2:/var/lib/quorate"]

  node-3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9112,INTERNAL://node-3:19092
    ports: ["127.0.0.1:9112:9092", "127.0.0.1:9646:9644"]
    volumes: ["node-3:/var/lib/quorate"]

volumes:
  etcd:
  node-1:
  node-2:
  node-3:
