# A cluster of three meta servers and three replica servers, with a ZooKeeper of its own:
#
#   kubectl apply -k docs/deploy/kubernetes
#
# What to change before, and how to reach it: docs/operate/deploy-kubernetes.md, "Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: pegasus
resources:
  - namespace.yaml
  # Remove it if there is a ZooKeeper already, and name that one in pegasus.toml.
  - zookeeper.yaml
  - meta.yaml
  - replica.yaml
configMapGenerator:
  # Another text gives the map another name, so that servers start again one after the other.
  - name: pegasus-settings
    files: [pegasus.toml]
images:
  - name: pegasus
    newName: pegasus
    newTag: latest
