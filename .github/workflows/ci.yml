# Runs .ci/run, which contributors can also run themselves, the Python tests on free-threaded Python, on Arm and on
# macOS, and the sale of deploy/compose.yaml.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *" # each night: all steps of .ci/run
    - cron: "17 4 * * 1" # each Monday: its long checks, and the other jobs, because they install the newest packages

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.event.schedule }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    container: gcc:16
    timeout-minutes: 360 # so that .ci/run stops a hanging step first, and names it
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      # In a container, the script `pip` names the interpreter by a path that exists only on the runner.
      - run: python -m pip install 'cmake>=4.4'
      # As root, it installs missing system packages.
      - if: github.event_name != 'schedule'
        run: bash .ci/run
      - if: github.event.schedule == '17 2 * * *'
        run: bash .ci/run all
      - if: github.event.schedule == '17 4 * * 1'
        run: REDISLOCK_LONG=1 CI_STEP_SECONDS=9000 bash .ci/run

  tests:
    if: github.event.schedule != '17 2 * * *'
    name: tests on Python ${{ matrix.python }}, ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    container: ${{ startsWith(matrix.os, 'ubuntu') && 'gcc:16' || '' }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04]
        python: ["3.15", "3.15t"] # t: free-threaded
        include:
          - { os: ubuntu-24.04-arm, python: "3.15" }
          - { os: macos-15, python: "3.15" }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # In Debian's containers, setup-python finds only the versions that the runner has, and none is free-threaded.
      - uses: astral-sh/setup-uv@36300bab3f61b84e19f32b6bd26b7897f3c7e951 # v10.4.2
        with:
          python-version: ${{ matrix.python }}
      - name: Use Homebrew's clang, because Apple's is too old
        if: runner.os == 'macOS'
        run: |
          brew install llvm
          echo "CC=$(brew --prefix llvm)/bin/clang" >>"$GITHUB_ENV"
          echo "CXX=$(brew --prefix llvm)/bin/clang++" >>"$GITHUB_ENV"
      - run: uv venv --managed-python --seed .venv
      # Without constraints.txt, to find the releases of other packages that break something.
      - run: tools/install-servers redis postgresql && . .venv/bin/activate && pip install '.[test]' && pytest tests

  compose:
    if: github.event.schedule != '17 2 * * *'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    defaults:
      run:
        working-directory: deploy
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: docker compose up --build --detach
      - name: The three processes of the sale succeed
        timeout-minutes: 5
        run: |
          for service in sale-a sale-b sale-c; do
            test "$(docker wait "$(docker compose ps --all --quiet "$service")")" = 0
          done
      - name: PostgreSQL has ten orders
        timeout-minutes: 2
        run: |
          count_orders() {
            docker compose exec -T postgres psql --username redislock --tuples-only --no-align \
              --command "SELECT count(*) FROM redislock_orders"
          }
          until [ "$(count_orders)" = 10 ]; do sleep 1; done
      - if: always()
        run: docker compose logs
