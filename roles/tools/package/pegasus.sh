#!/bin/sh
# The `pegasus` command of the npm package. The package carries the server's sources but no runtime, so that programs that
# only use the client library download none. The first run installs Deno and the locked dependencies into a cache directory,
# which appears complete or not at all.
set -eu
self=$(readlink -f "$0")
dist=${self%/*/*/*/*}/dist
read -r key deno_version < "$dist/server.txt"
. "${self%/*}/cache.sh"
export DENO_NO_UPDATE_CHECK=1
install_server() {
  echo "pegasus: installing Deno $deno_version and the server's dependencies in $dir (first run only)" >&2
  mkdir -p "$part/app" "$part/runtime"
  [ -w "${HOME:-}" ] || export npm_config_cache="$part/runtime/cache"
  tar xzf "$dist/server.tar.gz" -C "$part/app"
  npm install --prefix "$part/runtime" --global=false --ignore-scripts --no-audit --no-fund \
    --loglevel=error "deno@$deno_version" > /dev/null
  mv "$part"/runtime/node_modules/@deno/*/deno "$part/deno" || {
    echo "pegasus: Deno has no build for this platform; servers need Linux with glibc" >&2
    exit 1
  }
  chmod 755 "$part/deno"
  registry=${NPM_CONFIG_REGISTRY:-$(npm config get registry)}
  (cd "$part/app" && NPM_CONFIG_REGISTRY=$registry DENO_DIR=$part/cache "$part/deno" install --quiet --frozen) >&2
  rm -rf "$part/runtime" "$part/cache/npm"
}
prepare_cache "$key" install_server
export PEGASUS_PACKAGE="$self" DENO_DIR="$dir/cache"
# The storage engine is built by the first run that finds a compiler. A failed build is repeated only by "pegasus engine".
if [ ! -e "$dir/engine.tried" ] && [ -w "$dir" ] && [ "${1:-}" != engine ]; then
  for compiler in ${CXX:-c++ g++ clang++}; do
    command -v "$compiler" > /dev/null || continue
    status=0
    "$dir/deno" run --quiet --no-prompt --cached-only --allow-all "$dir/app/roles/main.ts" engine < /dev/null >&2 || status=$?
    [ "$status" -lt 128 ] || exit "$status"
    [ "$status" -eq 0 ] || echo "pegasus: continuing with the published LevelDB addon" >&2
    : > "$dir/engine.tried"
    break
  done
fi
exec "$dir/deno" run --quiet --no-prompt --cached-only --allow-all "$dir/app/roles/main.ts" "$@"
