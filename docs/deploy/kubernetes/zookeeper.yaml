# Three ZooKeeper servers, which store the cluster's metadata but no rows.
apiVersion: v1
kind: Service
metadata:
  name: pegasus-zookeeper
  labels: { app: pegasus-zookeeper }
spec:
  clusterIP: None
  # The servers must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: pegasus-zookeeper }
  ports:
    - { name: client, port: 2281 }
    - { name: peers, port: 2888 }
    - { name: election, port: 3888 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pegasus-zookeeper
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: pegasus-zookeeper } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pegasus-zookeeper
spec:
  serviceName: pegasus-zookeeper
  replicas: 3
  podManagementPolicy: Parallel
  # With Parallel, a rolling update would stop a pod while another is unready. rollout.sh replaces the pods instead.
  # The null removes the default of a set that was created without a strategy.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  minReadySeconds: 10
  selector: { matchLabels: { app: pegasus-zookeeper } }
  template:
    metadata:
      labels: { app: pegasus-zookeeper }
    spec:
      securityContext:
        {
          runAsNonRoot: true,
          runAsUser: 1000,
          fsGroup: 1000,
          seccompProfile: { type: RuntimeDefault },
        }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: pegasus-zookeeper } }
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: pegasus-zookeeper } }
      containers:
        - name: zookeeper
          image: zookeeper:3.9
          # The server ID is the pod's ordinal plus 1.
          command: [
            sh,
            -c,
            "ZOO_MY_ID=$((${HOSTNAME##*-} + 1)) exec /docker-entrypoint.sh zkServer.sh start-foreground",
          ]
          ports:
            - { name: client, containerPort: 2281 }
            - { name: peers, containerPort: 2888 }
            - { name: election, containerPort: 3888 }
          # The port is open before the server has joined the quorum; "status" succeeds only afterwards.
          readinessProbe:
            exec: { command: [zkServer.sh, status] }
            timeoutSeconds: 10
            periodSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data, subPath: data }
            - { name: data, mountPath: /datalog, subPath: log }
            - { name: settings, mountPath: /conf/zoo.cfg, subPath: zoo.cfg }
            - { name: zookeeper, mountPath: /etc/pegasus-zookeeper }
      volumes:
        - { name: settings, configMap: { name: pegasus-zookeeper-settings } }
        - { name: zookeeper, secret: { secretName: pegasus-zookeeper, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 5Gi } }
