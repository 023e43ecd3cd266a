#!/bin/bash
# Stands in for systemd on a test machine. It runs a unit's command with the unit's user, variables and directories, but
# without its sandbox options, and does not restart it.
set -eu
unit=${!#}
unit=${unit%.service}
pidfile=/var/$unit.pid
values() { sed -n "s/^$1=//p" "/etc/systemd/system/$unit.service"; }
is_running() { [ -f "$pidfile" ] && grep -qs '^State:.[^Z]' "/proc/$(cat "$pidfile")/status"; }

start() {
  is_running && return
  local user name
  user=$(values User)
  for name in $(values StateDirectory); do install -d -o "$user" "/var/lib/$name"; done
  for name in $(values CacheDirectory); do install -d -o "$user" "/var/cache/$name"; done
  for name in $(values LogsDirectory); do install -d -o "$user" "/var/log/$name"; done
  cd /
  env -i PATH=/usr/bin:/bin $(values Environment) $(values EnvironmentFile | xargs -r cat) \
    setpriv --reuid "$user" --regid "$user" --clear-groups sh -c "exec $(values ExecStart)" \
    >> "/var/log/$unit.log" 2>&1 < /dev/null &
  echo $! > "$pidfile"
}

stop() {
  is_running || return 0
  kill "$(cat "$pidfile")"
  while is_running; do sleep 0.1; done
}

case $1 in
  daemon-reload) ;;
  enable) start ;;
  disable) stop ;;
  try-restart) if is_running; then stop; start; fi ;;
  *) echo "Unexpected: systemctl $*" >&2; exit 1 ;;
esac
