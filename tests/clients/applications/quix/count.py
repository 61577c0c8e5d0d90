"""Counts the records of each key, in a RocksDB store with a changelog topic."""

import os

from quixstreams import Application, State

NO_TELEMETRY = {"enable.metrics.push": False}


def count(_value: str, state: State) -> str:
    total = state.get("count", 0) + 1
    state.set("count", total)
    return str(total)


application = Application(
    broker_address=os.environ["BROKERS"],
    consumer_group="count",
    processing_guarantee="exactly-once",
    auto_offset_reset="earliest",
    commit_interval=0.5,
    consumer_extra_config=NO_TELEMETRY,
    producer_extra_config=NO_TELEMETRY,
)
records = application.dataframe(application.topic("input", value_deserializer="str"))
records.apply(count, stateful=True).to_topic(application.topic("output", value_serializer="str"))
application.run()
