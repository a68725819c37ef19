name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The script names its parts, so that a new part needs no change here.
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          parts=$(.ci/full --list | jq --raw-input . | jq --slurp --compact-output .)
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm
      # The fault tests create network namespaces and mounts, and keep their stores in /dev/shm.
      options: --privileged --init --shm-size=8g
      # The setup deletes these, for disk space.
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - uses: actions/checkout@v5
        with:
          # Some parts compare with an earlier release, which they take from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: .ci/full "$PART"
        env:
          PART: ${{ matrix.part }}
