#!/bin/sh
# Restarts this host's ZooKeeper while all members of the ensemble serve, and waits until they do again.
# The argument is the timeout of each wait in seconds.
set -eu
cd /etc/pegasus-zookeeper
timeout=${1:-600}
port=$(sed -n 's/^secureClientPort=//p' zoo.cfg)
command -v openssl > /dev/null || { echo "Install openssl, which checks ZooKeeper's state" >&2; exit 1; }

serves() {
  echo srvr | timeout 10 openssl s_client -quiet -connect "$1:$port" -cert keystore.pem 2> /dev/null | grep -q '^Mode:'
}

wait_for_all() {
  deadline=$(($(date +%s) + timeout))
  for member in $(sed -n 's/^server\.[0-9]*=\([^:]*\):.*/\1/p' zoo.cfg); do
    serves "$member" && continue
    echo "Waiting for ZooKeeper on $member" >&2
    until serves "$member"; do
      [ "$(date +%s)" -lt $deadline ] || { echo "Stopping, because ZooKeeper on $member does not serve" >&2; exit 1; }
      sleep 1
    done
  done
}

wait_for_all
systemctl try-restart pegasus-zookeeper
wait_for_all
