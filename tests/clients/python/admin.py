"""Manages a topic with confluent-kafka's admin client (librdkafka).

  admin.py BOOTSTRAP TOPIC   creates, describes, configures and deletes the topic; prints the results
"""

import json
import sys
import time

from confluent_kafka import TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
)

DEADLINE_S = 30


def result(futures):
    (future,) = futures.values()
    return future.result(DEADLINE_S)


def wait_for(condition):
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        if time.monotonic() > deadline:
            sys.exit("timeout")
        time.sleep(0.05)


def main(bootstrap, name):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    # Without a name, librdkafka requests all topics, which it encodes differently.
    listed = lambda: name in admin.list_topics(timeout=DEADLINE_S).topics
    seen = {}
    replicas = min(3, len(admin.list_topics(timeout=DEADLINE_S).brokers))
    result(admin.create_topics([NewTopic(name, num_partitions=2, replication_factor=replicas)]))
    wait_for(listed)

    cluster = admin.describe_cluster().result(DEADLINE_S)
    seen["nodes"] = sorted(node.id for node in cluster.nodes)
    described = result(admin.describe_topics(TopicCollection([name])))
    seen["replicas"] = [len(partition.replicas) for partition in described.partitions]

    resource = ConfigResource(ConfigResource.Type.TOPIC, name)
    resource.add_incremental_config(
        ConfigEntry("retention.ms", "1234567", incremental_operation=AlterConfigOpType.SET)
    )
    result(admin.incremental_alter_configs([resource]))
    plain = ConfigResource(ConfigResource.Type.TOPIC, name)
    wait_for(lambda: result(admin.describe_configs([plain]))["retention.ms"].value == "1234567")

    end = result(admin.list_offsets({TopicPartition(name, 0): OffsetSpec.latest()}))
    seen["end"] = end.offset
    result(admin.delete_topics([name]))
    wait_for(lambda: not listed())
    print(json.dumps(seen))


if __name__ == "__main__":
    main(*sys.argv[1:])
