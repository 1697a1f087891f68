# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
name: Release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+*']

permissions:
  contents: read

jobs:
  publish:
    runs-on: ubuntu-latest # has skopeo and Helm
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26'
          check-latest: true
          cache: false
      - run: make vulncheck
      - name: Name the packages
        run: | # registries accept only lower case
          {
            echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
            echo "RELEASE=${GITHUB_REF_NAME#v}"
          } >>"$GITHUB_ENV"
      - run: make dist VERSION="$GITHUB_REF_NAME" IMAGE_NAME="$REGISTRY/weft:$RELEASE"
      - name: Push the image and the chart
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          skopeo copy --all "oci-archive:dist/weft_${RELEASE}_image.tar" "docker://$REGISTRY/weft:$RELEASE"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "dist/weft-$RELEASE.tgz" "oci://$REGISTRY/charts"
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Publish the release
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes \
            "See CHANGELOG.md. Install with \`helm install weft oci://$REGISTRY/charts/weft --version $RELEASE -n kube-system\`."
        env:
          GH_TOKEN: ${{ github.token }}
