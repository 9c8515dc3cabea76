# The address of the HTTP API and of the webhooks, once their variables below are set.
apiVersion: v1
kind: Service
metadata:
  name: billing-worker
spec:
  selector: { app.kubernetes.io/name: billing-worker }
  ports:
    - { name: api, port: 7300, targetPort: api }
    - { name: webhooks, port: 7401, targetPort: webhooks }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: billing-worker
spec:
  serviceName: billing-worker
  podManagementPolicy: Parallel
  # More are safe. Divide the provider's rate limit between them with BILLING_WORKER_RATE.
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: billing-worker }
  template:
    metadata:
      labels: { app.kubernetes.io/name: billing-worker }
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
      # Longer than --grace, in which the worker finishes the charges that have begun.
      terminationGracePeriodSeconds: 60
      containers:
        - name: billing-worker
          image: billingd
          command: [billing-worker] # Real money needs --live.
          envFrom:
            - configMapRef: { name: billing-worker }
          env:
            - name: BILLING_WORKER_HOLDER
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: DOMAIN, value: billingd.$(NAMESPACE).svc }
            - name: BILLING_WORKER_ENDPOINTS
              value: billingd-0.$(DOMAIN):7101,billingd-1.$(DOMAIN):7101,billingd-2.$(DOMAIN):7101
            - { name: BILLING_WORKER_CACERT, value: /etc/billing-worker/ca.crt }
            - { name: BILLING_WORKER_CERT, value: /etc/billing-worker/worker.crt }
            - { name: BILLING_WORKER_KEY, value: /etc/billing-worker/worker.key }
            - { name: BILLING_WORKER_PROVIDER_KEY_FILE, value: /etc/billing-worker/provider.key }
            - { name: BILLING_WORKER_HTTP_LISTEN, value: "[::]:8401" }
            - { name: BILLING_WORKER_SOURCE_STATE, value: /var/lib/billing-worker/source.state }
            - name: DATABASE_URL
              valueFrom:
                secretKeyRef: { name: billing-worker, key: database-url, optional: true }
            # The HTTP API:
            # - { name: BILLING_WORKER_API_LISTEN, value: "[::]:7300" }
            # - { name: BILLING_WORKER_API_TOKEN_HASHES, value: /etc/billing-worker/api-tokens }
            # - { name: BILLING_WORKER_API_CERT, value: /etc/billing-worker/worker.crt }
            # - { name: BILLING_WORKER_API_KEY, value: /etc/billing-worker/worker.key }
            # Webhooks arrive over plain HTTP from your Ingress, so they also need --insecure:
            # - { name: BILLING_WORKER_WEBHOOK_LISTEN, value: "[::]:7401" }
            # - { name: BILLING_WORKER_WEBHOOK_SECRET_FILE, value: /etc/billing-worker/webhook.secret }
          ports:
            - { name: http, containerPort: 8401 }
            - { name: api, containerPort: 7300 }
            - { name: webhooks, containerPort: 7401 }
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            # The worker reloads its secrets. Kubernetes would not update a mount with a subPath.
            - { name: secret, mountPath: /etc/billing-worker, readOnly: true }
            - { name: state, mountPath: /var/lib/billing-worker }
      volumes:
        - name: secret
          secret: { secretName: billing-worker, defaultMode: 0440 }
  # With a database: the confirmation, the position of the write-back, and the rows of a scan.
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
