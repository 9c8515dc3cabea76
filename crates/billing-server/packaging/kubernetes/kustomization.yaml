# Three nodes and their workers. docs/reference/kubernetes.md has the secrets and the first start.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes.yaml
  - workers.yaml
  - network.yaml
  - tasks.yaml
images:
  - name: billingd
    newName: billingd # Your registry's name for the image.
    newTag: 0.8.0
configMapGenerator:
  - name: billingd
    literals:
      # Part of every idempotency key. Choose it before the first start.
      - BILLINGD_LEDGER_ID=acme
      - BILLINGD_LOG_FORMAT=json
  - name: billing-worker
    literals:
      - BILLING_WORKER_PROVIDER_URL=https://api.stripe.com
      - BILLING_WORKER_PAYERS=stripe
      # - BILLING_WORKER_SOURCE=/etc/billing-worker/billing.toml
