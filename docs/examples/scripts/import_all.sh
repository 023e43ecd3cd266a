#!/bin/sh
# Creates the tables of a directory that export_all.sh wrote, where they are missing, and stores their rows. Rows that
# exist are replaced; importing again after a failure is harmless. A table that is missing is created with the permissions
# it had, so that it is never open to others; one that exists keeps its own.
#
#   META=10.0.0.1:34601 docs/examples/scripts/import_all.sh /backup/2030-01-02
set -eu
pegasus=${PEGASUS:-pegasus}
meta=${META:-127.0.0.1:34601}
dir=${1:?"write the directory to import from"}

while read -r table partitions replicas; do
  { read -r rights; read -r others; } < "$dir/$table.envs"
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
    import \"$dir/$table.jsonl\"
    ${others:+set_app_envs $others}
  " < /dev/null
done < "$dir/tables.txt"
echo "Imported $(wc -l < "$dir/tables.txt") tables from $dir"
