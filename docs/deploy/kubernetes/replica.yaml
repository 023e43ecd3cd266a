# Three replica servers, each with its own volume, which store the rows.
apiVersion: v1
kind: Service
metadata:
  name: pegasus-replica
  labels: { app: pegasus-replica }
spec:
  clusterIP: None
  # A server is identified by its DNS name, which must resolve before it is ready.
  publishNotReadyAddresses: true
  selector: { app: pegasus-replica }
  ports:
    - { name: clients, port: 34801 }
    - { name: http, port: 34900 }
---
# Node maintenance may evict only one replica server at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pegasus-replica
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: pegasus-replica } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pegasus-replica
spec:
  serviceName: pegasus-replica
  replicas: 3
  podManagementPolicy: Parallel
  # With Parallel, a rolling update would stop a pod while another is unready. rollout.sh replaces the pods instead.
  # The null removes the default of a set that was created without a strategy.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  # rollout.sh stops the next server when this one has been ready for this many seconds.
  minReadySeconds: 30
  selector: { matchLabels: { app: pegasus-replica } }
  template:
    metadata:
      labels: { app: pegasus-replica }
    spec:
      # Longer than stop-timeout.
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        # Without this policy, the owner of every file is set again at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: pegasus-replica } }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: pegasus-replica } }
      containers:
        - name: replica
          image: pegasus
          args:
            - replica
            - --config=/etc/pegasus/pegasus.toml
            - --listen=0.0.0.0:34801
            - --advertise=$(POD).pegasus-replica.$(NAMESPACE).svc:34801
            - --http=0.0.0.0:34900
            - --data-dir=/data/replica
            # Kubernetes 1.35 and newer tell a pod its zone; an older one leaves it empty, which means unknown.
            - --labels=host=$(NODE),zone=$(ZONE)
          env:
            # These two let "pegasus shell" and "pegasus health" connect from within the pod.
            - { name: PEGASUS_TLS_CA, value: /etc/pegasus-secrets/ca.pem }
            - { name: PEGASUS_CLUSTER_SECRET_FILE, value: /etc/pegasus-secrets/cluster.secret }
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: NODE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - name: ZONE
              valueFrom: {
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" },
              }
          ports:
            - { name: clients, containerPort: 34801 }
            - { name: shard-2, containerPort: 34802 }
            - { name: shard-3, containerPort: 34803 }
            - { name: shard-4, containerPort: 34804 }
            - { name: shard-5, containerPort: 34805 }
            - { name: shard-6, containerPort: 34806 }
            - { name: shard-7, containerPort: 34807 }
            - { name: shard-8, containerPort: 34808 }
            - { name: http, containerPort: 34900 }
          # Ready means caught up, so rollouts and the disruption budget wait for full replication.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
          # Startup replays the logs, which may take minutes.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 240
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: "1", memory: 4Gi }
            limits: { memory: 4Gi }
          securityContext:
            {
              allowPrivilegeEscalation: false,
              readOnlyRootFilesystem: true,
              capabilities: { drop: [ALL] },
            }
          volumeMounts:
            - { name: settings, mountPath: /etc/pegasus }
            - { name: secrets, mountPath: /etc/pegasus-secrets }
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: settings, configMap: { name: pegasus-settings } }
        - { name: secrets, secret: { secretName: pegasus-secrets, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
