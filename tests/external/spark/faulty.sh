#!/bin/sh
# Stands in for the pegasus command. It kills the executor of the first task that finishes after SST files were uploaded,
# before that task can report its result.
dir=$(dirname "$0")
"$dir/pegasus" "$@" || exit
ls "$dir"/objects/bulk/killed/*/*.ldb > /dev/null 2>&1 || exit 0
pid=$PPID
until [ "$(ps -o comm= -p "$pid")" = java ]; do
  pid=$(ps -o ppid= -p "$pid" | tr -d ' ')
  [ "$pid" -gt 1 ] || exit 0
done
if ps -ww -o args= -p "$pid" | grep -q CoarseGrainedExecutorBackend && mkdir "$dir/killed" 2> /dev/null; then
  kill -KILL "$pid"
fi
