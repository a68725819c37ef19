name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: The crates, the chart and the changelog have the tag's version
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -xF "version = \"$version\"" Cargo.toml
          grep -xF "version: $version" deploy/helm/raftmq/Chart.yaml
          grep -xF "appVersion: $version" deploy/helm/raftmq/Chart.yaml
          grep -xF "## $version" CHANGELOG.md

  gate:
    needs: version
    uses: ./.github/workflows/gate.yml

  packages:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The binaries need the C library of the system that builds them, or a newer one.
    container: rust:1.100-bookworm
    env:
      CARGO_TARGET_DIR: /tmp/target
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make dist deb symbols
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: /tmp/target/dist/*
          if-no-files-found: error

  image:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f deploy/docker/Dockerfile -t "raftmq:$version" .
          # The first stage comes from the cache, so its symbols are those of the image's programs.
          docker build -f deploy/docker/Dockerfile --target build -t raftmq-build .
          docker run --rm "raftmq:$version" mqbroker --version
          docker run --rm "raftmq:$version" grep -q jemalloc /opt/raftmq/NOTICE
          docker run --rm raftmq-build packaging/symbols /programs >"raftmq-$version-image-symbols.tar.xz"
          docker save "raftmq:$version" | gzip >"raftmq-$version-image.tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: raftmq-*-image*
          if-no-files-found: error

  # The release is a draft, so that a maintainer sees the files before users do.
  draft:
    needs: [gate, packages, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: files
          merge-multiple: true
      - working-directory: files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- *.tar.gz *.tar.xz *.deb >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "RaftMQ ${GITHUB_REF_NAME#v}" \
            --notes "See CHANGELOG.md in the archive." ./*
