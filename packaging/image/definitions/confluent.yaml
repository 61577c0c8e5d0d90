# One node in the form of confluentinc/cp-kafka. The init container does not wait for its health check.
services:
  broker:
    image: quorate:tools
    hostname: broker
    ports: ["9092:9092"]
    volumes: ["records:/var/lib/kafka/data"]
    environment:
      KAFKA_BROKER_ID: 7
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 7@broker:7093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://broker:7092,CONTROLLER://broker:7093,OUTSIDE://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:7092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_JMX_PORT: 9999
      KAFKA_LOG4J_ROOT_LOGLEVEL: WARN
    healthcheck:
      test: nc -z localhost 9092
  init:
    image: quorate:tools
    depends_on: [broker]
    command:
      - bash
      - -euc
      - |
        cub kafka-ready -b broker:7092 1 60
        topics=(orders payments)
        for topic in "$${topics[@]}"; do
          kafka-topics --bootstrap-server broker:7092 --create --if-not-exists --topic "$$topic" --partitions 2
        done
        echo first | kafka-console-producer --bootstrap-server broker:7092 --topic orders
        kafka-console-consumer --bootstrap-server broker:7092 --topic orders --from-beginning --max-messages 1 | grep -x first

volumes:
  records:
