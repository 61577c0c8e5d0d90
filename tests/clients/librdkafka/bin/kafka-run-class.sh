#!/bin/sh
# librdkafka's tests call this script of Kafka's distribution, with their own CLASSPATH. suite.py sets KAFKA_JARS.
exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$CLASSPATH:$KAFKA_JARS/*" "$@"
