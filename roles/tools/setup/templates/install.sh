#!/bin/sh
# Installs this bundle of "pegasus init" and starts its services. Running it again updates the files and restarts nothing.
# It stops a meta server that the bundle no longer has.
set -eu
cd "$(dirname "$0")"
if [ "$(id -u)" != 0 ]; then
  echo "Run this script as root: sudo sh $0" >&2
  exit 1
fi
# During a rotation, the installed secret is the bundle's alternate one.
secret=/etc/pegasus/cluster.secret
if [ -s $secret ] && ! cmp -s etc/cluster.secret $secret && ! cmp -s etc/alternate.secret $secret; then
  echo "This machine belongs to another cluster, or has missed a step of a secret rotation: $secret differs" >&2
  exit 1
fi

# Usage: replace_file OWNER MODE DIRECTORY FILE... After a power loss, each file has its complete old or new content.
replace_file() {
  owner=$1 mode=$2 directory=$3
  shift 3
  for source in "$@"; do
    part=$directory/.${source##*/}.part
    install -o "$owner" -m "$mode" "$source" "$part"
    sync "$part"
    mv -fT "$part" "$directory/${source##*/}"
  done
  sync "$directory"
}

add_user() {
  name=$1
  shift
  id "$name" > /dev/null 2>&1 || useradd --system --user-group --home-dir "/var/lib/$name" --shell /usr/sbin/nologin "$@" "$name"
}

# A shared file system identifies users by number, so all hosts need the same one. The container image uses this one too.
uid=10001
if ! id pegasus > /dev/null 2>&1 && getent passwd $uid > /dev/null; then
  echo "The user ID $uid is taken. Create the user and group pegasus with one free ID on all hosts, and run this script again." >&2
  exit 1
fi

add_user pegasus --uid $uid -K SYS_UID_MAX=$uid

# An executable that does not run here must not replace one that does. It warns by itself if its storage engine does not load.
trial=$(mktemp -d /var/lib/pegasus-trial.XXXXXX)
candidate=/usr/local/bin/.pegasus.trial
trap 'rm -rf "$trial" $candidate' EXIT
install -m 755 pegasus $candidate
chown pegasus "$trial"
if ! (cd "$trial" && runuser -u pegasus -- env PEGASUS_HOME="$trial" $candidate --version < /dev/null); then
  echo "The executable does not run on this machine ($(uname -m)), so it was not installed. Build one for this machine, and" \
    'pass it to "pegasus init --executable".' >&2
  exit 1
fi
rm -rf "$trial" $candidate

if [ -d zookeeper ]; then
  if [ ! -f /usr/share/java/zookeeper.jar ] || [ ! -f /usr/share/java/slf4j-simple.jar ] || [ ! -x /usr/bin/java ]; then
    if ! command -v apt-get > /dev/null; then
      echo "Install Java and ZooKeeper 3.8, with zookeeper.jar and slf4j-simple.jar in /usr/share/java" >&2
      exit 1
    fi
    apt-get update -qq
    apt-get install -y --no-install-recommends libzookeeper-java libslf4j-java default-jre-headless
  fi
  # Older versions, such as the 3.4 of Ubuntu 22.04, have no TLS and exit on this configuration.
  version=$(java -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.Version 2> /dev/null | grep -Eo '^[0-9]+\.[0-9]+\.[0-9]+' || true)
  if [ -z "$version" ]; then
    echo "Warning: cannot determine the version of ZooKeeper, which must be 3.5.5 or later." >&2
  elif [ "$(printf '%s\n' 3.5.5 "$version" | sort -V | head -n 1)" != 3.5.5 ]; then
    echo "ZooKeeper $version is too old, because TLS needs 3.5.5 or later. Use a newer system, such as Debian 12, or create the" \
      'cluster with "pegasus init --coordinator embedded". No service was installed.' >&2
    exit 1
  fi
  add_user pegasus-zookeeper
  install -d -o pegasus-zookeeper -m 700 /etc/pegasus-zookeeper /var/lib/pegasus-zookeeper
  replace_file pegasus-zookeeper 600 /etc/pegasus-zookeeper zookeeper/zoo.cfg zookeeper/*.pem
  replace_file pegasus-zookeeper 600 /var/lib/pegasus-zookeeper zookeeper/myid
fi

replace_file root 755 /usr/local/bin pegasus
install -d -m 755 /etc/pegasus
for file in etc/*; do
  case $file in
    # The operator may have added PEGASUS_DATA_DIR and other settings of this machine.
    etc/machine) [ -s /etc/pegasus/machine ] || replace_file root 644 /etc/pegasus "$file" ;;
    *.pem | *.toml | *.sh) replace_file root 644 /etc/pegasus "$file" ;;
    *) replace_file pegasus 600 /etc/pegasus "$file" ;;
  esac
done
[ -f etc/alternate.secret ] || rm -f /etc/pegasus/alternate.secret

backups=$(cat backup-directory)
if ! [ -d "$backups" ] && ! install -d -o pegasus -g pegasus -m 750 "$backups"; then
  echo "Warning: backups fail until $backups is accessible. If its mount is stale, mount it again." >&2
elif [ "$(stat -c %d "$backups")" = "$(stat -c %d /)" ]; then
  echo "Warning: backups are off until a shared file system is mounted at $backups and this script is run again." >&2
else
  # Servers take a directory without this marker for one that is not mounted.
  runuser -u pegasus -- sh -c 'touch "$0" && sync "$0"' "$backups/pegasus-store" ||
    echo "Warning: the user pegasus cannot write to $backups." >&2
  if [ -f "$backups/pegasus-store" ] && [ "$(stat -c %u "$backups/pegasus-store")" != "$(id -u pegasus)" ]; then
    echo "Warning: $backups/pegasus-store belongs to another user ID. The user pegasus needs the same ID on all hosts." >&2
  fi
fi

# Keeps outgoing connections off the servers' ports. The setting is one list, so it must keep the ports of other programs.
reserved=$(sysctl -n net.ipv4.ip_local_reserved_ports 2> /dev/null || true)
ports=$(echo "$reserved,34601,34701,34801-34808,34901,34911,34921" | tr , '\n' | grep . | sort -u | paste -sd ,)
echo "net.ipv4.ip_local_reserved_ports = $ports" > /etc/sysctl.d/60-pegasus.conf
sysctl -q -p /etc/sysctl.d/60-pegasus.conf || echo "Warning: the ports could not be reserved." >&2

# The meta server has moved to another host. Its outdated store must not be used again, even if the server moves back.
if [ ! -f systemd/pegasus-meta.service ] && grep -qs '^# Written by "pegasus init"' /etc/systemd/system/pegasus-meta.service; then
  systemctl disable --now pegasus-meta.service
  rm /etc/systemd/system/pegasus-meta.service
  [ ! -d /var/lib/pegasus/meta ] || mv /var/lib/pegasus/meta "/var/lib/pegasus/meta.$(date +%s)"
  echo "Stopped and removed the meta server of this host."
fi

replace_file root 644 /etc/systemd/system systemd/*
systemctl daemon-reload
for unit in systemd/*; do systemctl enable --now "${unit#systemd/}"; done
# This covers the new users and directories, the deleted files and the links that enable the units.
sync -f /etc /etc/pegasus /etc/systemd/system /var/lib
echo "Installed and enabled:" $(ls systemd)
