# One node in the form of bitnami/kafka, with TLS and passwords. CERTIFICATES is a directory with the PEM files.
services:
  kafka:
    image: quorate:tools
    user: "1001"
    ports: ["9092:9092"]
    volumes:
      - records:/bitnami
      - ${CERTIFICATES}:/opt/bitnami/kafka/config/certs:ro
    environment:
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@localhost:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CFG_LISTENERS: CLIENT://:9092,CONTROLLER://:9093,INSIDE://localhost:9094
      KAFKA_CFG_ADVERTISED_LISTENERS: CLIENT://localhost:9092,INSIDE://localhost:9094
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CLIENT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT,INSIDE:PLAINTEXT
      KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_CFG_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_CONTROLLER_USER: quorum
      KAFKA_CONTROLLER_PASSWORD: quorum-secret
      KAFKA_CLIENT_LISTENER_NAME: CLIENT
      KAFKA_CLIENT_USERS: alice,bob
      KAFKA_CLIENT_PASSWORDS: alice-secret,bob-secret
      KAFKA_TLS_TYPE: PEM
      KAFKA_TLS_CLIENT_AUTH: none
    healthcheck:
      test: kafka-topics.sh --bootstrap-server localhost:9094 --list

volumes:
  records:
