name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      REDIRECTOR_WARNINGS_AS_ERRORS: "1"
    container:
      image: swift:6.3-bookworm
      # The tests make namespaces and boot systemd. --init reaps their orphans.
      options: --privileged --init
    steps:
      - name: Allow user namespaces, which Ubuntu restricts
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e "$setting" ] || echo 0 >"$setting"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The upgrade test builds an earlier release from the history.
      - name: Trust the checkout, which belongs to the runner's user
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          git config --system --add safe.directory "$GITHUB_WORKSPACE/.git"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - if: github.event_name != 'schedule' && github.ref_type != 'tag'
        run: .ci/run
      - name: Every tier, nightly and before a release
        if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: |
          scripts/check --lint
          scripts/test --all
      - name: The package on Debian 13, nightly
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        run: scripts/test-in debian:13

  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        command:
          - scripts/test --sanitize address
          - scripts/test --sanitize thread
          - scripts/fuzz 300
          - scripts/simulate --setup 100 # with random seeds; .ci/run always has the same ten
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: swift:6.3-bookworm
      options: --privileged --init
    steps:
      - name: Allow user namespaces, which Ubuntu restricts
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e "$setting" ] || echo 0 >"$setting"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ matrix.command }}
      - name: Keep the inputs that a fuzzer has found
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: found-${{ strategy.job-index }}
          path: .build-fuzz/run/*/found
          include-hidden-files: true
          if-no-files-found: ignore

  without-root:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: swift:6.3-bookworm
      options: --privileged --init
    steps:
      - name: Allow user namespaces, which Ubuntu restricts
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e "$setting" ] || echo 0 >"$setting"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Add an ordinary user with sudo, and a copy of the checkout
        run: |
          apt-get update
          apt-get install -y sudo
          useradd --create-home tester
          echo 'tester ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/tester
          cp -r . /home/tester/checkout
          chown -R tester: /home/tester/checkout
      - run: runuser --login tester --command 'cd checkout && scripts/test'

  # The files are not signed: the release key stays with the publisher.
  release:
    if: github.ref_type == 'tag'
    needs: test
    env:
      REDIRECTOR_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}
      REDIRECTOR_MAINTAINER: ${{ vars.REDIRECTOR_MAINTAINER }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      image: swift:6.3-bookworm
      options: --privileged --init
    steps:
      - name: Allow user namespaces, which Ubuntu restricts
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e "$setting" ] || echo 0 >"$setting"
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The release tests clone the checkout.
      - name: Trust the checkout, which belongs to the runner's user
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          git config --system --add safe.directory "$GITHUB_WORKSPACE/.git"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: scripts/release
      - name: Test the released program on its architecture
        run: |
          dpkg --extract .build/release-files/vault-redirector_*.deb /opt/released
          REDIRECTOR_BINARY=/opt/released/usr/bin/vault-redirector scripts/test
      - run: scripts/test-release
      - uses: actions/upload-artifact@v6
        with:
          name: vault-redirector-${{ matrix.architecture }}
          path: .build/release-files
          include-hidden-files: true
          if-no-files-found: error
