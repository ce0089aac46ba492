# The list of linters; .ci/run calls it. It uses the tools of the environment: `pip install --group dev`.
#
#   pre-commit install       check each commit
#   bash .ci/run tools lint  check everything, also the types
#
# The type checks need the environment of .ci/run. They fail with an editable install, because it keeps the generated
# `_core.pyi` apart from the sources.
repos:
  - repo: local
    hooks:
      - id: make-sync
        name: blocking modules are generated
        entry: python tools/make_sync.py
        language: system
        files: ^(python/redislock/.*|tools/make_sync)\.py$
        pass_filenames: false
      - id: ruff-check
        name: ruff check
        entry: ruff check --fix .
        language: system
        pass_filenames: false
      - id: ruff-format
        name: ruff format
        entry: ruff format .
        language: system
        pass_filenames: false
      - id: clang-format
        name: clang-format
        entry: clang-format -i
        language: system
        files: \.[ch]pp$
      - id: lint-imports
        name: import-linter
        entry: lint-imports
        language: system
        types: [python]
        pass_filenames: false
      # These are slower. They check the installed package, because it contains the generated stubs.
      - id: mypy
        name: mypy
        entry: mypy -p redislock -p pytest_redislock
        <<: &types { language: system, pass_filenames: false, always_run: true, stages: [manual] }
      - id: mypy-users
        name: mypy, for code that uses the package
        entry: mypy tests/typing
        <<: *types
      - id: pyright
        name: pyright
        # A version of pyright that pip can install. Without --pythonpath, it would prefer the clone's .venv.
        entry: sh -c 'basedpyright --pythonpath "$(command -v python)"'
        <<: *types
      - id: stubtest
        name: stubtest
        entry: stubtest redislock._core
        <<: *types
