# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Run "kubectl apply -k deploy/operator", or use it in your own kustomization:
#
#     resources: [./deploy, ./deploy/operator]
#
# Create the network driver's CRDs first; see ../network-driver/kustomization.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - rbac.yaml
  - webhook.yaml
  - deployment.yaml
# Set newName and newTag (or digest) to an image that your nodes can pull.
images:
  - name: localhost/weft/weft
    newTag: dev
