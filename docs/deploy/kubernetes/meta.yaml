# Three meta servers: one leads, the others stand by. Their state is in ZooKeeper.
apiVersion: v1
kind: Service
metadata:
  name: pegasus-meta
  labels: { app: pegasus-meta }
spec:
  clusterIP: None
  # A server is identified by its DNS name, which must resolve before it is ready.
  publishNotReadyAddresses: true
  selector: { app: pegasus-meta }
  ports:
    - { name: clients, port: 34601 }
    - { name: http, port: 34900 }
---
# The dashboard and the HTTP API, from any ready meta server.
apiVersion: v1
kind: Service
metadata:
  name: pegasus-dashboard
  labels: { app: pegasus-meta }
spec:
  selector: { app: pegasus-meta }
  ports:
    - { name: http, port: 34900 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pegasus-meta
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: pegasus-meta } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pegasus-meta
spec:
  serviceName: pegasus-meta
  replicas: 3
  podManagementPolicy: Parallel
  # With Parallel, a rolling update would stop a pod while another is unready. rollout.sh replaces the pods instead.
  # The null removes the default of a set that was created without a strategy.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector: { matchLabels: { app: pegasus-meta } }
  template:
    metadata:
      labels: { app: pegasus-meta }
    spec:
      # Longer than stop-timeout.
      terminationGracePeriodSeconds: 30
      securityContext:
        {
          runAsNonRoot: true,
          runAsUser: 10001,
          fsGroup: 10001,
          seccompProfile: { type: RuntimeDefault },
        }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: pegasus-meta } }
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: pegasus-meta } }
      containers:
        - name: meta
          image: pegasus
          args:
            - meta
            - --config=/etc/pegasus/pegasus.toml
            - --listen=0.0.0.0:34601
            - --advertise=$(POD).pegasus-meta.$(NAMESPACE).svc:34601
            - --http=0.0.0.0:34900
            - --data-dir=/data/meta
          env:
            # These two let "pegasus shell" and "pegasus health" connect from within the pod.
            - { name: PEGASUS_TLS_CA, value: /etc/pegasus-secrets/ca.pem }
            - { name: PEGASUS_CLUSTER_SECRET_FILE, value: /etc/pegasus-secrets/cluster.secret }
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          ports:
            - { name: clients, containerPort: 34601 }
            - { name: http, containerPort: 34900 }
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 200m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            {
              allowPrivilegeEscalation: false,
              readOnlyRootFilesystem: true,
              capabilities: { drop: [ALL] },
            }
          volumeMounts:
            - { name: settings, mountPath: /etc/pegasus }
            - { name: secrets, mountPath: /etc/pegasus-secrets }
            - { name: zookeeper, mountPath: /etc/pegasus-zookeeper }
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: settings, configMap: { name: pegasus-settings } }
        - { name: secrets, secret: { secretName: pegasus-secrets, defaultMode: 0440 } }
        - { name: zookeeper, secret: { secretName: pegasus-zookeeper, defaultMode: 0440 } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
