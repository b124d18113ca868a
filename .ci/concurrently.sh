# shellcheck shell=bash

# Runs the named functions or programs at the same time, and waits for all of them. Names each one
# that failed, and then fails.
concurrently() {
  local name status=0
  local -A processes
  for name in "$@"; do
    "$name" &
    processes[$name]=$!
  done
  for name in "$@"; do
    if ! wait "${processes[$name]}"; then
      echo "$0: $name failed" >&2
      status=1
    fi
  done
  return $status
}
