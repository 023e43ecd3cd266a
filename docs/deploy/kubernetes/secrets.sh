#!/bin/sh
# Writes the files of the secrets pegasus-secrets and pegasus-zookeeper to DIRECTORY/servers and DIRECTORY/zookeeper.
# Running it again keeps the CAs and passwords, and renews the certificates. docs/operate/deploy-kubernetes.md, "Kubernetes".
# Usage: sh secrets.sh DIRECTORY. NAMESPACE overrides the namespace in the certificates.
set -eu
umask 077
dir=${1:?"name the directory for the secrets"}
domain=${NAMESPACE:-pegasus}.svc
mkdir -p "$dir/servers" "$dir/zookeeper"
cd "$dir"

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }

# Usage: issue SECRET COMMON_NAME ALTERNATIVE_NAMES. Each secret has its own CA, whose key stays outside of it.
issue() {
  if [ ! -f "$1/ca.pem" ]; then
    new_key "$1-ca.key"
    openssl req -x509 -new -key "$1-ca.key" -subj "/CN=pegasus $1 CA" -days 3650 -out "$1/ca.pem"
  fi
  new_key "$1/server.key"
  printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth,clientAuth\n' "$3" > "$1.ext"
  openssl req -new -key "$1/server.key" -subj "/CN=$2" -out "$1.csr"
  openssl x509 -req -in "$1.csr" -CA "$1/ca.pem" -CAkey "$1-ca.key" -set_serial "0x$(openssl rand -hex 16)" \
    -days 825 -extfile "$1.ext" -out "$1/server.pem"
  rm "$1.csr" "$1.ext"
}

names="DNS:*.pegasus-meta.$domain,DNS:*.pegasus-replica.$domain,DNS:pegasus-dashboard.$domain"
issue servers pegasus-server "$names,DNS:localhost,IP:127.0.0.1"
issue zookeeper pegasus-zookeeper "DNS:*.pegasus-zookeeper.$domain"
cat zookeeper/server.key zookeeper/server.pem > zookeeper/keystore.pem
[ -s servers/cluster.secret ] || openssl rand -hex 32 > servers/cluster.secret
[ -s zookeeper/auth ] || echo "pegasus:$(openssl rand -hex 32)" > zookeeper/auth
