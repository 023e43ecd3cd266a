#!/bin/sh
# Runs "pegasus cluster restart --command" (docs/operate/upgrade.md). The first argument is the command that restarts a
# server, with @ for its name, and the others are the names.
set -eu
restart=${1:?"give the command that restarts a server, with @ for its name"}
shift
export PEGASUS_META="${META:-${PEGASUS_META:-127.0.0.1:34601}}"
exec ${PEGASUS:-pegasus} cluster restart --wait "${WAIT_SECONDS:-600}s" --command "$restart" "$@"
