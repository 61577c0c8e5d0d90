//! TLS for nodes and clients, configured by Kafka's `ssl.*` keys.
