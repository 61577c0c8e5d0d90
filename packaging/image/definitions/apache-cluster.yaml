# Three nodes in the form of apache/kafka. The init container waits for their health checks.
x-node: &node
  image: quorate:tools
  healthcheck:
    test: [CMD, /opt/kafka/bin/kafka-broker-api-versions.sh, --bootstrap-server, "localhost:7092"]
    retries: 100

x-environment: &environment
  CLUSTER_ID: cXVvcmF0ZS1jbHVzdGVyMQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:7093,2@kafka-2:7093,3@kafka-3:7093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_LISTENERS: INSIDE://:7092,CONTROLLER://:7093,OUTSIDE://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT
  KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0

services:
  kafka-1:
    <<: *node
    ports: ["9001:9092"]
    volumes: ["kafka-1:/tmp/kraft-combined-logs"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:7092,OUTSIDE://localhost:9001
  kafka-2:
    <<: *node
    ports: ["9002:9092"]
    volumes: ["kafka-2:/tmp/kraft-combined-logs"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:7092,OUTSIDE://localhost:9002
  kafka-3:
    <<: *node
    ports: ["9003:9092"]
    volumes: ["kafka-3:/tmp/kraft-combined-logs"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:7092,OUTSIDE://localhost:9003
  init:
    image: quorate:tools
    depends_on:
      kafka-1: { condition: service_healthy }
      kafka-2: { condition: service_healthy }
      kafka-3: { condition: service_healthy }
    entrypoint: /opt/kafka/bin/kafka-topics.sh
    command: --bootstrap-server kafka-1:7092 --create --if-not-exists --topic orders --partitions 6

volumes:
  kafka-1:
  kafka-2:
  kafka-3:
