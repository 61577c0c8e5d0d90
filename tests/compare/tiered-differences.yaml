# The differences from Kafka with tiered storage that the test tolerates; see README.md.

- section: DescribeConfigs
  quote: flush.messages
  request: "CreateTopics: *"
  field: "*/configs/flush.messages/value"
  kafka: "*"
  quorate: "1"

- section: ListOffsets
  quote: includes those in the bucket
  request: "ListOffsets: timestamp -3"
  field: ["*/timestamp", "*/offset"]
  kafka: ["7000", "7"]
  quorate: ["9000", "2"]
