# Builds the images of `make package` from source:
#   docker build -t quorate .
#   docker build -t quorate:tools --target tools .
FROM rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends bash-static busybox-static make musl-tools perl \
    && rustup target add "$(uname -m)-unknown-linux-musl"
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    target="$(uname -m)-unknown-linux-musl" \
    && cargo build --profile packages --locked --bin quorate --target "$target" --no-default-features --features etcd,openraft,raftrs \
    && packaging/image/rootfs.sh "target/$target/packages/quorate" /rootfs.tar \
    && mkdir /rootfs && tar --extract --file /rootfs.tar --directory /rootfs \
    && packaging/image/rootfs.sh "target/$target/packages/quorate" /tools.tar tools \
    && mkdir /tools && tar --extract --file /tools.tar --directory /tools

# `make package-test` compares this stage with packaging/image/tools/config.json. Like Kafka's images it has no health
# check, because it also runs containers without a node.
FROM scratch AS tools
COPY --from=build /tools /
USER 1000:1000
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/opt/kafka/bin QUORATE_CONTAINER=true
WORKDIR /home/appuser
ENTRYPOINT ["/usr/libexec/quorate/entrypoint"]
CMD ["/etc/kafka/docker/run"]
EXPOSE 9092 9644
VOLUME ["/tmp", "/var/lib/kafka/data", "/var/lib/quorate"]
LABEL org.opencontainers.image.title=Quorate \
    org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-only AND GPL-3.0-or-later AND LGPL-2.1-or-later"

# `make package-test` compares this stage with packaging/image/config.json.
FROM scratch
COPY --from=build /rootfs /
USER 1000:1000
ENV PATH=/usr/bin QUORATE_CONTAINER=true
WORKDIR /tmp
ENTRYPOINT ["quorate"]
CMD ["server"]
EXPOSE 9092 9644
# The examples of Kafka's image keep their data in /tmp.
VOLUME ["/tmp", "/var/lib/kafka/data", "/var/lib/quorate"]
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s --retries=3 CMD ["quorate", "health"]
LABEL org.opencontainers.image.title=Quorate org.opencontainers.image.licenses=Apache-2.0
