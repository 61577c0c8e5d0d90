# One broker in the form of confluentinc/cp-kafka, whose command writes the SCRAM users to ZooKeeper before the start.
services:
  kafka:
    image: quorate:tools
    ports: ["9092:9092"]
    volumes: ["records:/var/lib/kafka/data"]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: SASL_PLAINTEXT://localhost:9092,PLAINTEXT://localhost:9093
      KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256,SCRAM-SHA-512
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    command:
      - sh
      - -euc
      - |
        for user in alice bob; do
          kafka-configs --zookeeper zookeeper:2181 --alter --entity-type users --entity-name $$user \
            --add-config "SCRAM-SHA-256=[iterations=8192,password=other],SCRAM-SHA-512=[password=$$user-secret]"
        done
        exec /etc/confluent/docker/run

volumes:
  records:
