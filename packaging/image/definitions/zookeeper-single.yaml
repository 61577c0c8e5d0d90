# One broker in the form of wurstmeister/kafka. The ZooKeeper service is left out, because no broker connects to it.
services:
  kafka:
    image: quorate:tools
    ports: ["9093:9093"]
    volumes: ["records:/kafka"]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_LISTENERS: PLAINTEXT://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_CREATE_TOPICS: orders:3:1,prices:1:1:compact

volumes:
  records:
