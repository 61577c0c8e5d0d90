# One node whose command writes a properties file, formats the storage and starts the server with Kafka's scripts.
services:
  kafka:
    image: quorate:tools
    ports: ["9092:9092"]
    volumes: ["records:/var/lib/kafka/data"]
    command:
      - sh
      - -euc
      - |
        cat >/tmp/node.properties <<END
        node.id=3
        process.roles=broker,controller
        controller.quorum.voters=3@localhost:9093
        controller.listener.names=CONTROLLER
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093
        log.dirs=/var/lib/kafka/data
        offsets.topic.replication.factor=1
        group.initial.rebalance.delay.ms=0
        END
        cd /opt/kafka
        bin/kafka-storage.sh format --ignore-formatted -t "$$(bin/kafka-storage.sh random-uuid)" -c /tmp/node.properties
        exec bin/kafka-server-start.sh /tmp/node.properties --override advertised.listeners=PLAINTEXT://localhost:9092

volumes:
  records:
