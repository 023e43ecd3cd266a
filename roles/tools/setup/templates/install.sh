#!/bin/sh
# Installs this bundle of "pegasus init" and starts its services. Running it again updates the files and restarts nothing.
set -eu
cd "$(dirname "$0")"
if [ "$(id -u)" != 0 ]; then
  echo "Run this script as root: sudo sh $0" >&2
  exit 1
fi
if [ -f /etc/pegasus/cluster.secret ] && ! cmp -s etc/cluster.secret /etc/pegasus/cluster.secret; then
  echo "This machine belongs to another cluster: /etc/pegasus/cluster.secret differs" >&2
  exit 1
fi

add_user() {
  id "$1" > /dev/null 2>&1 || useradd --system --user-group --home-dir "/var/lib/$1" --shell /usr/sbin/nologin "$1"
}

if [ -d zookeeper ]; then
  if [ ! -f /usr/share/java/zookeeper.jar ] || [ ! -f /usr/share/java/slf4j-simple.jar ] || [ ! -x /usr/bin/java ]; then
    if ! command -v apt-get > /dev/null; then
      echo "Install Java and ZooKeeper 3.8, with zookeeper.jar and slf4j-simple.jar in /usr/share/java" >&2
      exit 1
    fi
    apt-get update -qq
    apt-get install -y --no-install-recommends libzookeeper-java libslf4j-java default-jre-headless
  fi
  add_user pegasus-zookeeper
  install -d -o pegasus-zookeeper -m 700 /etc/pegasus-zookeeper /var/lib/pegasus-zookeeper
  install -o pegasus-zookeeper -m 600 zookeeper/zoo.cfg zookeeper/*.pem /etc/pegasus-zookeeper/
  install -o pegasus-zookeeper -m 600 zookeeper/myid /var/lib/pegasus-zookeeper/
fi

add_user pegasus
install -m 755 pegasus /usr/local/bin/pegasus
install -d -m 755 /etc/pegasus
for file in etc/*; do
  case $file in
    # The operator may have added PEGASUS_DATA_DIR and other settings of this machine.
    etc/machine) [ -f /etc/pegasus/machine ] || install -m 644 "$file" /etc/pegasus/ ;;
    *.pem | *.toml) install -m 644 "$file" /etc/pegasus/ ;;
    *) install -o pegasus -m 600 "$file" /etc/pegasus/ ;;
  esac
done

backups=$(cat backup-directory)
[ -d "$backups" ] || install -d -o pegasus -g pegasus -m 750 "$backups"
if [ "$(stat -c %d "$backups")" = "$(stat -c %d /)" ]; then
  echo "Warning: backups are off until a shared file system is mounted at $backups and this script is run again." >&2
else
  # Servers take a directory without this marker for one that is not mounted.
  runuser -u pegasus -- touch "$backups/pegasus-store" || echo "Warning: the user pegasus cannot write to $backups." >&2
fi

# Keeps outgoing connections off the servers' ports.
echo "net.ipv4.ip_local_reserved_ports = 34601,34701,34801-34808,34901,34911,34921" > /etc/sysctl.d/60-pegasus.conf
sysctl -q -p /etc/sysctl.d/60-pegasus.conf || echo "Warning: the ports could not be reserved." >&2

install -m 644 systemd/* /etc/systemd/system/
systemctl daemon-reload
for unit in systemd/*; do systemctl enable --now "${unit#systemd/}"; done
echo "Installed and enabled:" $(ls systemd)
