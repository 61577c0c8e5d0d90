#!/bin/sh
# Usage: SOURCE_DATE_EPOCH=SECONDS packaging/image/build.sh STATIC_BINARY ARCHIVE [tools]
# Writes the image quorate:latest or quorate:tools as an OCI archive. It also has Docker's manifest.json, as the output of
# `docker save` does. umoci and buildah are not used because they omit the health check from an OCI image.
set -eu
umask 022

here=$(dirname "$0")
variant=${3:-}
name=quorate:${variant:-latest}
media_type=application/vnd.oci.image
version=$("${CROSS_EMULATOR:-env}" "$1" --version)
layout=$(mktemp -d)
trap 'rm -rf "$layout"' EXIT

sha256() {
    sha256sum <"$1" | cut -d ' ' -f 1
}

# store FILE TYPE: moves a file of the layout to its blobs, and prints its descriptor.
store() {
    hash=$(sha256 "$layout/$1")
    jq -n --arg mediaType "$media_type.$2" --arg digest "sha256:$hash" --argjson size "$(wc -c <"$layout/$1")" '$ARGS.named'
    mv "$layout/$1" "$layout/blobs/sha256/$hash"
}

mkdir -p "$layout/blobs/sha256"
"$here/rootfs.sh" "$1" "$layout/layer" "$variant"
jq -c --arg architecture "${DEB_HOST_ARCH:-$(dpkg --print-architecture)}" --arg layer "sha256:$(sha256 "$layout/layer")" \
    --arg version "${version#quorate }" --argjson time "$SOURCE_DATE_EPOCH" '{
        created: ($time | todate),
        $architecture,
        os: "linux",
        config: (.Labels["org.opencontainers.image.version"] = $version),
        rootfs: {type: "layers", diff_ids: [$layer]},
        history: [{created: ($time | todate), created_by: "make package"}]
    }' "$here/$variant/config.json" >"$layout/config"
config=$(store config config.v1+json)
gzip --best --no-name "$layout/layer"
layer=$(store layer.gz layer.v1.tar+gzip)

jq -cn --arg mediaType "$media_type.manifest.v1+json" --argjson config "$config" --argjson layer "$layer" \
    '{schemaVersion: 2, $mediaType, $config, layers: [$layer]}' >"$layout/manifest"
jq -c --arg name "$name" 'def file: "blobs/" + (.digest | sub(":"; "/"));
    [{Config: (.config | file), RepoTags: [$name], Layers: (.layers | map(file))}]' "$layout/manifest" >"$layout/manifest.json"
manifest=$(store manifest manifest.v1+json)

jq -cn --arg mediaType "$media_type.index.v1+json" --argjson manifest "$manifest" --arg name "$name" '
    {"org.opencontainers.image.ref.name": $name} as $annotations
    | {schemaVersion: 2, $mediaType, manifests: [$manifest + {$annotations}]}' >"$layout/index.json"
echo '{"imageLayoutVersion":"1.0.0"}' >"$layout/oci-layout"

tar --create --file "$2" --directory "$layout" --format=ustar --sort=name --owner=0 --group=0 --numeric-owner \
    --mtime="@$SOURCE_DATE_EPOCH" blobs index.json manifest.json oci-layout
