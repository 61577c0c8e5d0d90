apiVersion: v2
name: quorate
description: A Kafka-compatible broker cluster, on Raft or on your etcd
type: application
version: 0.4.0
appVersion: "0.4.0"
# StatefulSets whose ordinals do not begin at 0.
kubeVersion: ">=1.27.0-0"
keywords: [kafka, streaming]
