# Lint rules for the protocol files. `cargo xtask integration buf` checks them. The rules for
# breaking changes depend on a method's stability, and are in tests/compatibility/check_api.py.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS
