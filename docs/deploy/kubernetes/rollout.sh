#!/bin/sh
# Replaces the outdated pods of the StatefulSets one at a time, and stops a ready pod only while all others of its set are
# available. It can be interrupted and run again. docs/operate/deploy-kubernetes.md, "Rollouts and node drains".
# Usage: sh rollout.sh [STATEFULSET...]. NAMESPACE and WAIT_SECONDS override the namespace and the timeout of each wait.
set -eu
namespace=${NAMESPACE:-pegasus}
timeout=${WAIT_SECONDS:-3600}
ready='{.status.conditions[?(@.type=="Ready")].status}'

get() { kubectl --namespace "$namespace" get "$1" --ignore-not-found -o "jsonpath=$2"; }

# The controller has seen the newest manifest.
is_observed() { [ "$(get "$1" '{.status.observedGeneration}')" = "$(get "$1" '{.metadata.generation}')" ]; }

outdated() {
  revision=$(get "statefulset/$1" '{.status.updateRevision}')
  kubectl --namespace "$namespace" get pods --selector "app=$1,controller-revision-hash!=$revision" -o name
}

# The status of the set can lag behind its pods, so both are checked. Only the former includes minReadySeconds.
is_available() {
  count=$(get "statefulset/$1" '{.spec.replicas}')
  for ordinal in $(seq 0 $((count - 1))); do
    [ "$(get "pod/$1-$ordinal" "$ready{.metadata.deletionTimestamp}")" = True ] || return 1
  done
  [ "$(get "statefulset/$1" '{.status.availableReplicas}')" = "$count" ]
}

wait_until() {
  deadline=$(($(date +%s) + timeout))
  "$@" && return
  echo "Waiting for $2" >&2
  until "$@"; do
    [ "$(date +%s)" -lt "$deadline" ] || { echo "Stopping, because $2 is not available" >&2; exit 1; }
    sleep 1
  done
}

[ $# -gt 0 ] || set -- pegasus-zookeeper pegasus-meta pegasus-replica
for name in "$@"; do
  # A cluster with its own ZooKeeper has no such set.
  exists=$(get "statefulset/$name" '{.metadata.name}')
  [ -n "$exists" ] || { echo "Skipping $name, which does not exist" >&2; continue; }
  wait_until is_observed "statefulset/$name"
  pods=$(outdated "$name")
  # The new manifest may be what repairs a pod that does not run, and replacing that pod stops nothing.
  for pod in $pods; do
    running=$(get "$pod" '{.status.containerStatuses[*].state.running}')
    is_ready=$(get "$pod" "$ready")
    [ -n "$running" ] || [ "$is_ready" = True ] || kubectl --namespace "$namespace" delete "$pod"
  done
  pods=$(outdated "$name")
  for pod in $pods; do
    wait_until is_available "$name"
    kubectl --namespace "$namespace" delete "$pod"
  done
  wait_until is_available "$name"
  echo "$name is up to date"
done
