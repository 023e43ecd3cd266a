# A cluster of three meta servers and three replica servers, with its own ZooKeeper ensemble:
#
#   kubectl apply -k docs/deploy/kubernetes
#
# The pods start once the files of secrets.sh are stored as secrets. For that, what to change first, and how to connect,
# see docs/operate/deploy-kubernetes.md, "Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: pegasus
resources:
  - namespace.yaml
  # To use an existing ZooKeeper, remove this line and set "coordinator" in pegasus.toml.
  - zookeeper.yaml
  - meta.yaml
  - replica.yaml
configMapGenerator:
  # A change to the file changes the ConfigMap's name, which triggers a rolling restart.
  - name: pegasus-settings
    files: [pegasus.toml]
  - name: pegasus-zookeeper-settings
    files: [zoo.cfg]
images:
  - name: pegasus
    newName: pegasus
    newTag: latest
