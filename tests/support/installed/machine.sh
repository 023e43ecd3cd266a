#!/bin/sh
# Becomes a fresh machine in the mount namespace that it is started in: the directories that install.sh and the servers write are
# private overlays below $1. It then waits, so that nsenter can run commands on the machine.
set -eu
for directory in /etc /usr/local /var /mnt; do
  mkdir -p "$1/upper$directory" "$1/work$directory"
  layers="lowerdir=$directory,upperdir=$1/upper$directory,workdir=$1/work$directory"
  # A machine never reboots, so it needs no syncs. Each unmount would otherwise sync the whole disk. This needs Linux 5.10.
  mount -t overlay machine -o "$layers,volatile" "$directory" 2> /dev/null || mount -t overlay machine -o "$layers" "$directory"
done
cp "$1/../hosts" /etc/hosts
mkdir -p /mnt/pegasus-backup /usr/local/sbin
mount --bind "$1/../backup" /mnt/pegasus-backup
install "$(dirname "$0")/systemctl.sh" /usr/local/sbin/systemctl
touch "$1/ready"
exec sleep infinity
