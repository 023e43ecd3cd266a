apiVersion: v1
kind: Namespace
metadata:
  name: pegasus
  labels:
    # The servers need no privileges on their nodes.
    pod-security.kubernetes.io/enforce: restricted
