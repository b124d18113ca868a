# The compatibility fixtures contain throwaway keys.
paths-ignore:
  - "tests/compatibility/*/cluster/**"
