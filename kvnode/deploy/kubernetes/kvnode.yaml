# Three kvnodes as a StatefulSet. Needs a Secret `kvnode-tls` with tls.crt, tls.key and
# ca.crt (cert-manager can issue it; names: localhost and
# *.kvnode-peers.NAMESPACE.svc.cluster.local, usages: server auth and client auth) and a
# Secret `kvnode-tokens` with the key `tokens`. See kvnode/docs/operations.md.
#
# No image is published. Build one with ci/image, push it to your registry, and name it below.
apiVersion: v1
kind: Service
metadata:
  name: kvnode
  labels: { app.kubernetes.io/name: kvnode }
spec:
  selector: { app.kubernetes.io/name: kvnode }
  ports:
    - { name: http, port: 8000, targetPort: http }
---
# Names of single nodes. They must resolve before a node is ready: it is ready only once
# it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: kvnode-peers
  labels: { app.kubernetes.io/name: kvnode }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kvnode }
  ports:
    - { name: http, port: 8000, targetPort: http }
    - { name: raft, port: 9000, targetPort: raft }
---
# Draining machines may take down only one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvnode
  labels: { app.kubernetes.io/name: kvnode }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kvnode }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvnode
  labels: { app.kubernetes.io/name: kvnode }
spec:
  serviceName: kvnode-peers
  replicas: 3
  # All at once: the cluster bootstraps when all three have responded, and no node waits
  # for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: kvnode }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kvnode }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8000"
        prometheus.io/scheme: https
    spec:
      # Time to transfer leadership and finish requests in flight.
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      # Two nodes on one machine fail together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: kvnode }
      containers:
        - name: kvnode
          # A placeholder that no registry can serve.
          image: registry.invalid/kvnode:TAG
          env:
            # The pod's name is the node's: kvnode-0, kvnode-1, kvnode-2.
            - name: KVNODE_NODE
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: KVNODE_CLUSTER
              value: >-
                kvnode-0=kvnode-0.kvnode-peers.$(NAMESPACE).svc.cluster.local:8000:9000,
                kvnode-1=kvnode-1.kvnode-peers.$(NAMESPACE).svc.cluster.local:8000:9000,
                kvnode-2=kvnode-2.kvnode-peers.$(NAMESPACE).svc.cluster.local:8000:9000
            - { name: KVNODE_CLUSTER_ID, value: kubernetes }
            - { name: KVNODE_LISTEN_HOST, value: "0.0.0.0" }
            - { name: KVNODE_DATA_DIR, value: /data }
            - { name: KVNODE_TLS_CERT, value: /tls/tls.crt }
            - { name: KVNODE_TLS_KEY, value: /tls/tls.key }
            - { name: KVNODE_PEER_CA, value: /tls/ca.crt }
            - { name: KVNODE_TOKENS, value: /tokens/tokens }
            - { name: KVNODE_LOG_FORMAT, value: json }
            # No more than a third of the memory below, after 200 MB.
            - { name: KVNODE_MAX_DATA_BYTES, value: "536870912" }
          ports:
            - { name: http, containerPort: 8000 }
            - { name: raft, containerPort: 9000 }
          # Open without a token: they reveal nothing about the data.
          readinessProbe:
            httpGet: { path: /ready, port: http, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: { path: /health, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          startupProbe:
            httpGet: { path: /health, port: http, scheme: HTTPS }
            periodSeconds: 1
            failureThreshold: 120
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /tls, readOnly: true }
            - { name: tokens, mountPath: /tokens, readOnly: true }
      volumes:
        # Backups are staged here, so it must hold the whole store.
        - name: tmp
          emptyDir: { sizeLimit: 2Gi }
        - name: tls
          secret: { secretName: kvnode-tls, defaultMode: 0440 }
        - name: tokens
          secret: { secretName: kvnode-tokens, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
