# Gives each pod its name, such as billingd-0.billingd.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: billingd
  labels: { app.kubernetes.io/name: billingd }
spec:
  clusterIP: None
  # A node is ready only with a quorum, so the nodes must find each other before that.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: billingd }
  ports:
    - { name: clients, port: 7101 }
    - { name: nodes, port: 7201 }
    - { name: https, port: 8101 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: billingd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: billingd }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: billingd
spec:
  serviceName: billingd
  replicas: 3
  # The first pod cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: billingd }
  template:
    metadata:
      labels: { app.kubernetes.io/name: billingd }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: billingd }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: billingd }
      containers:
        - name: billingd
          image: billingd
          command: [billingd-pod, run]
          envFrom:
            - configMapRef: { name: billingd }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: DOMAIN, value: billingd.$(NAMESPACE).svc }
            - { name: POD_HOST, value: $(POD).$(DOMAIN) }
            # Stays as it is when nodes are replaced or added.
            - name: FOUNDERS
              value: "1=billingd-0.$(DOMAIN):7101/billingd-0.$(DOMAIN):7201,\
                2=billingd-1.$(DOMAIN):7101/billingd-1.$(DOMAIN):7201,\
                3=billingd-2.$(DOMAIN):7101/billingd-2.$(DOMAIN):7201"
            # Every address of the pod, IPv4 and IPv6.
            - { name: BILLINGD_LISTEN, value: "[::]:7101" }
            - { name: BILLINGD_RAFT_LISTEN, value: "[::]:7201" }
            - { name: BILLINGD_HTTP_LISTEN, value: "[::]:8101" }
            - { name: BILLINGD_CACERT, value: /etc/billingd/ca.crt }
            - { name: BILLINGD_TOKEN_HASHES, value: /etc/billingd/tokens }
          ports:
            - { name: clients, containerPort: 7101 }
            - { name: nodes, containerPort: 7201 }
            - { name: https, containerPort: 8101 }
          # In effect without a limit, since the pod may wait for an operator.
          startupProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 1000000000
          livenessProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          # The leader refuses new invoices above 80 % of the memory limit.
          resources:
            requests: { cpu: "1", memory: 4Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/billingd }
            - { name: run, mountPath: /run/billingd }
            - { name: secret, mountPath: /etc/billingd, readOnly: true }
      volumes:
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: secret
          secret: { secretName: billingd, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
