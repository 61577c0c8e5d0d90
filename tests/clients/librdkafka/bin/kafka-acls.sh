#!/bin/sh
# librdkafka's tests call this script of Kafka's distribution. suite.py sets CLASSPATH.
# The JVM must not inherit the real-time priority of a case.
exec chrt --other 0 java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC org.apache.kafka.tools.AclCommand "$@"
