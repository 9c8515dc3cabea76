# The base, with the Stripe worker and its daily reconcile. Apply this folder in place of its parent.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - workers.yaml
  - network.yaml
  - tasks.yaml
images:
  - name: billingd
    newName: billingd # Your registry's name for the image.
    newTag: 0.9.0
configMapGenerator:
  - name: billing-worker
    literals:
      - BILLING_WORKER_PROVIDER_URL=https://api.stripe.com
      - BILLING_WORKER_PAYERS=stripe
      # - BILLING_WORKER_SOURCE=/etc/billing-worker/billing.toml
patches:
  # Of this namespace's pods, only these may call the nodes.
  - target: { kind: NetworkPolicy, name: billingd }
    patch: |
      - { op: test, path: /spec/ingress/1/from/0, value: { podSelector: {} } }
      - op: add
        path: /spec/ingress/1/from/0/podSelector/matchExpressions
        value:
          - key: app.kubernetes.io/name
            operator: In
            values: [billing-worker, billingd-backup, billingd-reconcile]
