# Three nodes and their daily backup. docs/reference/kubernetes.md has the secrets and the first
# start, and names the overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - base
images:
  - name: billingd
    newName: billingd # Your registry's name for the image.
    newTag: 0.9.0
