version: v2
clean: true
inputs:
  - directory: proto
plugins:
  - local: protoc-gen-es
    out: test/support/gen
    opt:
      - target=ts
      - import_extension=ts
      # Without `enum` and friends, so that the types can be stripped and nothing else is left to do.
      - erasable_syntax=true
