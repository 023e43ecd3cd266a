#!/bin/sh
# Creates the tables of a directory that export_all.sh wrote, where they are missing, and stores their rows. Rows that
# exist are replaced; importing again after a failure is harmless. A table that exists keeps its permissions.
# One that is missing is created for administrators only, because permissions may have been revoked since the export.
# With --permissions, as after the loss of a cluster, it gets those that it had.
#
#   META=10.0.0.1:34601 docs/examples/scripts/import_all.sh [--permissions] /backup/2030-01-02
set -eu
pegasus=${PEGASUS:-pegasus}
meta=${META:-127.0.0.1:34601}
with_permissions=
if [ "${1:-}" = --permissions ]; then
  with_permissions=yes
  shift
fi
dir=${1:?"write the directory to import from"}

while read -r table partitions replicas; do
  { read -r rights; read -r others; } < "$dir/$table.envs"
  if [ -n "$rights" ] && [ -z "$with_permissions" ]; then
    settings=$(printf '%s\n' "$rights" | sed -E 's/,$//; s/,(replica_access_controller\.[a-z_]+=)/ \1/g; s/=/ /g')
    echo "The permissions of $table are not imported. To apply them: use $table; set_app_envs $settings" >&2
    rights=
  fi
  # The redis.* variables determine how keys are stored, so the import needs them, and only create can set redis.slots
  # and redis.colocate.
  redis=$(printf '%s\n' "$others" | grep -oE '"redis\.(types|slots|colocate|encodings|plain_expiry)" "[^"]*"' |
    sed -E 's/"(.*)" "(.*)"/\1=\2/' | tr '\n' ',')
  others=$(printf '%s\n' "$others" | sed -E 's/"redis\.(slots|colocate)" "[^"]*" ?//g')
  types=$(printf '%s\n' "$others" | grep -oE '"redis\.types" "[a-z]*"' || true)
  # The other variables come last: a write rate limit would slow down the import.
  $pegasus shell --meta "$meta" -e "
    create $table -p $partitions -r $replicas -e '$rights$redis'
    use $table
    ${types:+set_app_envs $types}
    import \"$dir/$table.jsonl\" --stored
    ${others:+set_app_envs $others}
  " < /dev/null
done < "$dir/tables.txt"
echo "Imported $(wc -l < "$dir/tables.txt") tables from $dir"
