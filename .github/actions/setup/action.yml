name: Set up
description: Prepares the container rust:1.100-bookworm for the checks, which install their other tools themselves.
runs:
  using: composite
  steps:
    # A runner is promised 14 GB. Tools and builds take about 12, and a broker deletes messages on a disk that is 85 % full.
    # So the job mounts the runner's largest unused SDKs below /unused.
    - if: runner.environment == 'github-hosted'
      shell: bash
      run: |
        [ ! -d /unused ] || find /unused -mindepth 2 -delete
        df -h /
    - shell: bash
      run: |
        # The checkout belongs to the runner's user, and the container runs as root.
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends cmake iproute2 iptables libclang-dev nftables procps shellcheck
    # Debian 12 has older versions of Go, Node.js, Java, Python and Maven than scripts/require accepts.
    - uses: actions/setup-go@v6
      with:
        go-version-file: benches/rivals/nats/go.mod
        cache: false
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # The builds of actions/setup-python need a newer C library than Debian 12 has.
    - shell: bash
      run: |
        micromamba create -q -y -p /opt/python --override-channels -c conda-forge "python=$(cat .python-version)" pip
        curl -fsS -o /tmp/maven.tar.gz https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz
        echo 'b1700e1b386c37af31b844749c33b478b7074646af6bd7f399eede47538176a1 /tmp/maven.tar.gz' | sha256sum --check
        tar -xzf /tmp/maven.tar.gz -C /opt
        printf '%s\n' /opt/python/bin /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
    # The target directory is left out, because it would fill the repository's cache.
    - uses: actions/cache@v5
      with:
        path: |
          ~/.cache/raftmq/rocksdb-*
          /usr/local/cargo/registry
        key: ${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'scripts/rocksdb') }}
        restore-keys: ${{ runner.arch }}-
