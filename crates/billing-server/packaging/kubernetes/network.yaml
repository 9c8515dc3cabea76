# Which pods may connect to the nodes and the workers. The kubelet's probes and `kubectl
# port-forward` need no rule. It takes effect only if the cluster's network plugin enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: billingd
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: billingd }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: nodes }, { port: clients }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: billingd }
    - ports: [{ port: clients }]
      from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/name
                operator: In
                values: [billing-worker, billingd-backup, billingd-reconcile]
        - namespaceSelector:
            matchLabels: { billingd/client: "true" }
    - ports: [{ port: https }]
      from:
        - namespaceSelector:
            matchLabels: { billingd/client: "true" }
        - namespaceSelector:
            matchLabels: { billingd/monitor: "true" }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: billing-worker
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: billing-worker }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
      from:
        - namespaceSelector:
            matchLabels: { billingd/monitor: "true" }
    - ports: [{ port: api }]
      from:
        - namespaceSelector:
            matchLabels: { billingd/client: "true" }
    - ports: [{ port: webhooks }]
      from:
        - namespaceSelector:
            matchLabels: { billingd/ingress: "true" }
