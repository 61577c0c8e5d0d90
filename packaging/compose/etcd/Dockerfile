# Any image with etcd 3.4 or later can replace this one.
FROM debian:13-slim
RUN apt-get update && apt-get install -y --no-install-recommends etcd-server && rm -rf /var/lib/apt/lists/*
