#!/bin/sh
# Writes every table into a directory: TABLE.jsonl, one row per line; TABLE.envs, its variables; and tables.txt with
# names, partition counts and replica counts. It is not a snapshot: rows written meanwhile may or may not be in it.
#
#   META=10.0.0.1:34601 docs/examples/scripts/export_all.sh /backup/2030-01-02
#
# PEGASUS is how the program is called: "pegasus", or "deno task" in a checkout.
set -eu
pegasus=${PEGASUS:-pegasus}
meta=${META:-127.0.0.1:34601}
dir=${1:?"write the directory to export to"}

mkdir -p "$dir"
# Not in a pipe, whose status is that of its last command: an unreachable cluster would appear to have no tables.
list=$($pegasus shell --meta "$meta" -e ls)
printf '%s\n' "$list" | awk 'NR > 1 { print $3, $4, $5 }' > "$dir/tables.txt.part"
while read -r table _; do
  # Two lines: the permissions in the format of "create", and the other variables in that of "set_app_envs". The
  # variable that blocks requests is omitted, because it may have been set only for this export.
  envs=$($pegasus shell --meta "$meta" --table "$table" --json -e get_app_envs < /dev/null)
  rights=$(printf '%s\n' "$envs" | grep -oE '"replica_access_controller\.[a-z_]+":"[^"]*"' |
    sed -E 's/"(.*)":"(.*)"/\1=\2/' | tr '\n' ',')
  others=$(printf '%s\n' "$envs" |
    sed -E 's/("([^"\\]|\\.)*"):("([^"\\]|\\.)*"),?/\1 \3 /g; s/^\{//; s/\}$//' |
    sed -E 's/"replica(_access_controller\.[a-z_]+|\.deny_client_request)" "[^"]*" //g')
  printf '%s\n' "$rights" "$others" > "$dir/$table.envs"
  # The file gets its name only when it is complete.
  $pegasus shell --meta "$meta" -e "use $table; export \"$dir/$table.jsonl.part\" -f jsonl" < /dev/null
  mv "$dir/$table.jsonl.part" "$dir/$table.jsonl"
done < "$dir/tables.txt.part"
mv "$dir/tables.txt.part" "$dir/tables.txt"
echo "Exported $(wc -l < "$dir/tables.txt") tables to $dir"
