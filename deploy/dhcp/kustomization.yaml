# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# kubectl apply -k deploy/dhcp
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - daemonset.yaml
# Set newName and newTag (or digest) to an image that your nodes can pull.
images:
  - name: localhost/weft/weft
    newTag: dev
