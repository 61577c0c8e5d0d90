#!/bin/sh
# librdkafka's tests call this script of Kafka's distribution. suite.py sets CLASSPATH.
exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC org.apache.kafka.tools.AclCommand "$@"
