#!/bin/sh
# Builds the image `pegasus` in the directory $1, and a container `box` from it. The base images are made from Debian's packages
# and this machine's Node.js, so no image registry is needed. TEST_DEBIAN_ROOT may name the result of an earlier debootstrap.
set -eu
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s/images"\nrunroot = "%s/run"\n' "$1" "$1" > "$1/storage.conf"
export CONTAINERS_STORAGE_CONF="$1/storage.conf" BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker
debian=${TEST_DEBIAN_ROOT:-$1/debian}
[ -d "$debian" ] || debootstrap --variant=minbase bookworm "$debian"

base=$(buildah from scratch)
root=$(buildah mount "$base")
cp -a "$debian/." "$root"
buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$base"
buildah commit -q "$base" docker.io/library/debian:bookworm-slim

cp -L "$(command -v node)" "$root/usr/local/bin"
cp -rL "$(dirname "$(readlink -f "$(command -v npm)")")/.." "$root/usr/local/lib/npm"
ln -s ../lib/npm/bin/npm-cli.js "$root/usr/local/bin/npm"
# The build uses this machine's npm registry and certificate authorities.
cp /etc/ssl/certs/ca-certificates.crt "$root/ca.crt"
buildah config --env NODE_EXTRA_CA_CERTS=/ca.crt --env DENO_CERT=/ca.crt \
  --env NPM_CONFIG_REGISTRY="$(npm config get registry)" "$base"
buildah commit -q --rm "$base" docker.io/library/node:20-bookworm-slim

buildah build --pull-never -t pegasus .
buildah from --pull-never --name box pegasus
