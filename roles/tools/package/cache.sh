# The cache directory of both launchers. Invariant: a directory gets its name only after its content is on stable storage, and
# nothing in it runs if a file is missing or has the wrong size.

# Prints a checksum of the sizes of the files that were installed in $1.
file_sizes() (
  cd "$1" && LC_ALL=C xargs -0 -n 500 wc -c < files | cksum
) 2> /dev/null

# Minimal images lack some of these programs. Only the runtime is checked there.
can_check_sizes() {
  for program in find xargs wc cksum cat; do command -v "$program" > /dev/null || return 1; done
}

is_intact() {
  [ -x "$1/deno" ] && [ -s "$1/deno" ] || return 1
  can_check_sizes || return 0
  [ -s "$1/sizes" ] && [ "$(file_sizes "$1")" = "$(cat "$1/sizes")" ]
}

sync_file_systems() {
  command -v sync > /dev/null || return 0
  sync -f "$@" 2> /dev/null || sync
}

# Sets $dir to the directory of the version $1. If that is missing or corrupt, the command $2 fills the directory $part for it.
prepare_cache() {
  base=${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}
  base=${PEGASUS_HOME:-${base:+$base/pegasus}}
  dir=$base/$1
  if [ -n "$base" ] && is_intact "$dir"; then return; fi
  if ! mkdir -p "$base" 2> /dev/null || [ ! -w "$base" ]; then
    [ -z "${PEGASUS_HOME:-}" ] || cannot_unpack "it is not a writable directory"
    # The account has no usable home. Any user can create this name, so it must be our own directory and not a link.
    base=${TMPDIR:-/tmp}/pegasus-$(id -u)
    mkdir -m 700 "$base" 2> /dev/null || [ -e "$base" ] || cannot_unpack "it cannot be created"
    if [ -L "$base" ] || [ ! -d "$base" ] || [ ! -O "$base" ]; then cannot_unpack "it belongs to another user"; fi
    dir=$base/$1
    if is_intact "$dir"; then return; fi
  fi
  part=$dir.$$
  trap 'rm -rf "$part" "$part.old"' EXIT
  trap 'exit 130' INT TERM
  rm -rf "$part" "$part.old"
  mkdir "$part"
  "$2"
  if can_check_sizes; then
    # Deno may rewrite its lock file and hidden files, and it never loads type declarations or source maps.
    (cd "$part" && find deno app -type f ! -name '.*' ! -name deno.lock ! -name '*.d.ts' ! -name '*.map' -print0 > files)
    file_sizes "$part" > "$part/sizes"
  fi
  command -v sync > /dev/null || echo "pegasus: without the sync command, a power loss may corrupt $dir" >&2
  sync_file_systems "$part" "$self"
  publish_cache 9< "$base"
  rm -rf "$part" "$part.old"
  sync_file_systems "$base"
}

# Servers start together after a reboot. The first intact directory stays, because a process may already be running from it.
publish_cache() {
  flock 9 2> /dev/null || true
  if is_intact "$dir"; then return; fi
  if [ -e "$dir" ]; then
    echo "pegasus: replacing $dir, in which files are missing or truncated" >&2
    mv "$dir" "$part.old"
  fi
  mv -T "$part" "$dir" 2> /dev/null || is_intact "$dir" || mv "$part" "$dir"
}

cannot_unpack() {
  echo "Cannot unpack to $base: $1. Set PEGASUS_HOME" >&2
  exit 1
}
