# All SETS have their replicas in sync, nothing fails mqadmin's check, and the Service answers for routes.
set -o pipefail
PATIENCE=60

is_healthy() {
  local name named=() code=0
  for name in $SETS; do named+=(-b "$name"); done
  mqadmin check "${named[@]}" || code=$?
  [ "$code" -le 1 ] && mqadmin raftStatus | awk '{ print } /^Warning:/ { warned = 1 } END { exit warned }' &&
    { [ -z "$SETS" ] || mqadmin topicRoute -n "$SERVICE" -t "${SETS%% *}"; }
}

until report=$(is_healthy 2>&1); do
  [ "$SECONDS" -lt "$PATIENCE" ] || { echo "$report"; exit 1; }
  sleep 3
done
echo "$report"
