# Runs ./test on Debian 12 and 13, and a soak every night. CONTRIBUTING.md, "Hosted CI", says how far
# this has been tried.
name: test

on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:
    inputs:
      # There is no choice of --release, which can outlast the six hours that a hosted job gets.
      tier:
        description: The arguments of ./test
        type: choice
        options: [--full, --soak 240]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Debian ${{ matrix.debian }}
    # The tests are root on the runner's kernel, also those of a stranger's pull request. So this
    # must be a virtual machine that is thrown away after the job, never a self-hosted runner.
    runs-on: ubuntu-24.04
    # Enough for two cores and an empty compiler cache.
    timeout-minutes: ${{ (inputs.tier || github.event_name == 'schedule') && 350 || 120 }}
    strategy:
      fail-fast: false
      matrix:
        debian: [12, 13]
    env:
      DEBIAN: ${{ matrix.debian }}
      TIER: ${{ inputs.tier || (github.event_name == 'schedule' && '--soak 240') || '' }}

    # The job has no `container:`, because the checkout needs git, which Debian's image lacks, and
    # because the kernel is prepared from outside.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # for tools/build_commit, and to tell renamed files from new ones
          persist-credentials: false

      - id: ccache
        uses: actions/cache/restore@v5
        with:
          path: ${{ runner.temp }}/ccache
          # An entry cannot be replaced, so each run saves a new one and starts from the latest.
          key: ccache-${{ matrix.debian }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ccache-${{ matrix.debian }}-

      - name: Prepare the runner
        run: |
          sudo modprobe --all fuse loop overlay
          # Ubuntu denies ordinary users the capabilities of a user namespace. Debian does not.
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          # The container is root, and git distrusts a tree that belongs to somebody else.
          sudo cp --recursive . "$RUNNER_TEMP/plumeria"
          mkdir -p "$RUNNER_TEMP/ccache"
          sudo install --directory --mode 1777 "$RUNNER_TEMP/tmp"

      # --privileged  for FUSE, mounts and network namespaces
      # --init        reaps the daemons that tests kill, which would otherwise seem to live on
      # /dev          A container's own /dev does not show loop devices that are made later.
      # /tmp          The tests' stores belong on a disk's file system, not on the image's overlay.
      - name: Test
        run: |
          read -ra arguments <<<"$TIER"
          docker run --rm --privileged --init --network host \
            --volume /dev:/dev \
            --volume "$RUNNER_TEMP/tmp:/tmp" \
            --volume "$RUNNER_TEMP/ccache:/ccache" \
            --volume "$RUNNER_TEMP/plumeria:/plumeria" --workdir /plumeria \
            --volume "$RUNNER_TEMP/ccache/lint-results:/plumeria/build/lint-results" \
            --env CCACHE_DIR=/ccache --env CCACHE_MAXSIZE=1G --env LANG=C.UTF-8 \
            "debian:$DEBIAN" ./test "${arguments[@]}"

      # The job's log has the replay of each run that a soak has found to fail, but only the end of
      # its output.
      - if: ${{ failure() && startsWith(env.TIER, '--soak') }}
        uses: actions/upload-artifact@v4
        with:
          name: soak-debian-${{ matrix.debian }}
          path: ${{ runner.temp }}/plumeria/build/soak

      # Also after a failure, so that the run with the fix is quick.
      - if: ${{ !cancelled() && steps.ccache.outcome == 'success' }}
        uses: actions/cache/save@v5
        with:
          path: ${{ runner.temp }}/ccache
          key: ${{ steps.ccache.outputs.cache-primary-key }}
