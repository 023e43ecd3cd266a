#!/bin/sh
# Becomes a fresh machine in the mount namespace that it is started in: the directories that install.sh and the servers write are
# private overlays below $1. It then waits, so that nsenter can run commands on the machine.
set -eu
for directory in /etc /usr/local /var /mnt; do
  mkdir -p "$1/upper$directory" "$1/work$directory"
  mount -t overlay machine -o "lowerdir=$directory,upperdir=$1/upper$directory,workdir=$1/work$directory" "$directory"
done
cp "$1/../hosts" /etc/hosts
mkdir -p /mnt/pegasus-backup /usr/local/sbin
mount --bind "$1/../backup" /mnt/pegasus-backup
install "$(dirname "$0")/systemctl.sh" /usr/local/sbin/systemctl
touch "$1/ready"
exec sleep infinity
