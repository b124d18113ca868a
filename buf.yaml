# Rules for the protocol files. `cargo xtask integration buf` checks them.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS
breaking:
  use:
    - FILE
