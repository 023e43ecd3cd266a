#!/bin/sh
# Restarts or upgrades servers one at a time. After each it waits until all meta and replica servers respond again and
# every partition is fully replicated. The first argument is the command that restarts a server, with @ for its name.
# The shell connects as the PEGASUS_* variables say (PEGASUS_META, PEGASUS_TLS_CA, PEGASUS_CLUSTER_SECRET_FILE, ...).
#
#   docs/examples/scripts/rolling_restart.sh "ssh @ sudo systemctl try-restart pegasus-meta pegasus-replica" db1 db2 db3
#   PEGASUS="deno task" docs/examples/scripts/rolling_restart.sh \
#     "deno task onebox stop-one @ && deno task onebox start-one @" r1 r2 r3
set -eu
pegasus=${PEGASUS:-pegasus}
meta=${META:-${PEGASUS_META:-127.0.0.1:34601}}
wait_seconds=${WAIT_SECONDS:-600}
restart=${1:?"give the command that restarts a server, with @ for its name"}
shift

# Sets $responding to the number of servers that respond, and $problem to what prevents the next restart.
check() {
  state=$($pegasus shell --meta "$meta" --json --keep-going -e "server_info; ls -d" 2>&1 < /dev/null) || true
  responding=$(printf '%s\n' "$state" | grep -o '"error":""' | wc -l)
  case $state in
    *'"error":{'*) problem="the shell failed: $state" ;;
    *'"unhealthy":'[1-9]*) problem="some partitions are not fully replicated" ;;
    *) problem= ;;
  esac
  if [ "$responding" -eq 0 ]; then
    problem="the shell failed: $state"
  elif [ "$responding" -lt "$expected" ]; then
    problem="only $responding of $expected servers respond"
  fi
}

stop() {
  echo "Stopping, because $problem" >&2
  exit 1
}

until_healthy() {
  deadline=$(($(date +%s) + wait_seconds))
  while [ -n "$problem" ]; do
    [ "$(date +%s)" -lt "$deadline" ] || stop
    sleep 1
    check
  done
}

expected=1
check
# A wrong address, certificate or password does not go away by waiting.
[ "$responding" -gt 0 ] || stop
until_healthy
expected=$responding
for server in "$@"; do
  echo "Restarting $server"
  sh -c "$(printf '%s' "$restart" | sed "s/@/$server/g")" < /dev/null
  check
  until_healthy
done
echo "Restarted $# servers"
