# Shared by the scripts in this directory. It changes to a scratch directory, and cleans up at the end.
set -euo pipefail
kring=$(realpath "$1")
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
scratch=$(mktemp -d)
cd "$scratch"
unset "${!KRING_@}" # settings for other clusters
export XDG_RUNTIME_DIR=$scratch

clean_up() {
  local running
  running=$(jobs -p)
  [ -z "$running" ] || { kill -CONT $running; kill $running; wait; } 2>/dev/null || true
  rm -rf "$scratch"
}
trap clean_up EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }

# await WHAT COMMAND... runs the command until it succeeds, for a minute at most.
await() {
  local end=$((SECONDS + 60))
  until "${@:2}"; do
    ((SECONDS < end)) || { tail -n 20 ./*.log >&2; fail "not in time: $1"; }
    sleep 0.1
  done
}

# start_dev FLAGS... starts a cluster. It sets KRING_ADDR, and with --secure KRING_TOKEN.
start_dev() {
  "$kring" dev --http 127.0.0.1:0 --data cluster "$@" >dev.log 2>&1 &
  await "the cluster starts" grep -qs 'Ready after' dev.log
  KRING_ADDR=$(grep -m1 -oE 'http://127\.0\.0\.1:[0-9]+' dev.log)
  export KRING_ADDR
  if [ -e cluster/token ]; then
    KRING_TOKEN=$(<cluster/token)
    export KRING_TOKEN
  fi
  "$kring" wait --healthy
}
