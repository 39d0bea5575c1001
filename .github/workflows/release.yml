# Builds the files of a release, and keeps them as artifacts of the workflow's run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    name: ${{ matrix.machine }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04, target: release }
          # Without BOLT: scripts/release is only known to work on x86-64.
          - { machine: aarch64, runner: ubuntu-24.04-arm, target: build }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      # The oldest supported system, because the binary needs the C library that it was built with.
      image: rust:1.100-bookworm
      # buildah makes namespaces and mounts.
      options: --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false

      - name: Build the binary
        env:
          MAKE_TARGET: ${{ matrix.target }}
        run: |
          # The binary names its commit, and the checkout belongs to another user.
          git config --global --add safe.directory "$PWD"
          make --silent "$MAKE_TARGET" | tee "$RUNNER_TEMP/build.log"
          echo "BINARY=$(tail -n 1 "$RUNNER_TEMP/build.log")" >>"$GITHUB_ENV"

      - name: Check that the tag names the binary's version
        if: github.ref_type == 'tag'
        run: test "$GITHUB_REF_NAME" = "v$("$BINARY" --version | cut -d' ' -f2)"

      - name: Pack it
        run: |
          scripts/dist "$BINARY" dist
          scripts/image "$BINARY" dist
          cd dist
          sha256sum -- *.oci.tar >>SHA256SUMS

      - uses: actions/setup-node@v7
        with:
          node-version: 26

      - name: Install the packages and start a cluster from each
        run: |
          dist=$PWD/dist
          cd "$(mktemp -d)"
          python3 -m venv venv
          venv/bin/pip install --no-index "$dist"/*.whl
          venv/bin/python -c 'import shanghai_db; shanghai_db.cluster(3).create_database().drop()'
          npm install --offline --prefix . "$dist"/*.tgz
          node --eval 'import { fixture } from "shanghai-db"; await fixture({ nodes: 3 }).database()'

      - uses: actions/upload-artifact@v7
        with:
          name: shanghai-${{ matrix.machine }}
          path: dist
          if-no-files-found: error
          compression-level: 0
