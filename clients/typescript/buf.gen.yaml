# Regenerate src/generated with `npm run generate`.
version: v2
clean: true
inputs:
  - directory: ../../proto
    paths:
      - ../../proto/tidegate/change
      - ../../proto/tidegate/common
      - ../../proto/tidegate/decision
      - ../../proto/tidegate/options
      - ../../proto/tidegate/propagation
plugins:
  - local: protoc-gen-es
    out: src/generated
    opt: [target=ts, import_extension=js]
