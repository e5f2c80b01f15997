name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  # Together, the parts are `.ci/run all`.
  part:
    strategy:
      fail-fast: false
      matrix:
        part: [always, group-1, group-2, group-3, group-4, slow-node26, slow-node20]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # The parts install Debian's packages, and their tests create mounts, namespaces and containers.
    container:
      image: node:24-bookworm
      # With cgroup v2, only the host's root cgroup can both have processes and give memory limits to its children.
      # In a private cgroup namespace, runc could not start the nested containers (containerd/containerd#6659).
      options: --privileged --init --cgroupns=host
      # Podman cannot keep its overlay file systems on the container's own.
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Git and npm treat a checkout that belongs to another user differently.
      - run: chown -R root:root .
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-go@v6
        with:
          go-version-file: test/system/kafka/clients/go.mod
          cache-dependency-path: test/system/kafka/clients/go.sum
      - run: .ci/run ${{ matrix.part }}

  portable:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
        node: [20, 24, 26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm ci --ignore-scripts
      - run: npm test
      - run: npm test -- --tier portable
