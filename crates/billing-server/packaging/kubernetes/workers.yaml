apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing-worker
spec:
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
            - { name: BILLING_WORKER_HTTP_LISTEN, value: "0.0.0.0:8401" }
          ports:
            - { name: http, containerPort: 8401 }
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
      volumes:
        - name: secret
          secret: { secretName: billing-worker, defaultMode: 0440 }
