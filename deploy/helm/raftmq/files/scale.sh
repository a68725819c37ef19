# This runs before Helm changes anything. It refuses if the replacement of the pods would take a set's majority away, unless
# WHILE_DEGRADED is "true". Then it fits the sets to REPLICAS pods in each of STATEFULSETS, and gives SETS as many voters as VOTERS says.
# CHANGES is "true" if Helm has seen another number of pods. It sees none for a rollback, or in tools that render the chart without the cluster.
set -o pipefail
# Seconds for which a set may be unhealthy at first, and attempts at the steps
PATIENCE=15 ATTEMPTS=10

# members SET: a line for each replica: whether it is healthy, its id, pod and client address, whether it votes, and whether it is
# known to have the oldest messages.
# It fails if the set has no leader, or a leader that has lost its majority and still reports itself.
members() {
  local status
  status=$(mqadmin raftStatus -b "$1" --json) && [[ $status != *'"leaderId":0'* ]] || return 1
  # A replica's object contains other objects, so its first field marks where it begins. The image has no JSON parser.
  sed 's/{"nodeId":/\n&/g' <<<"$status" | grep '^{"nodeId":.*"peerAddr"' | awk '
    function field(name) { match($0, "\"" name "\":\"?[^\",}]*"); text = substr($0, RSTART, RLENGTH); sub(/^[^:]*:"?/, "", text); return text }
    {
      split(field("peerAddr"), host, /[.:]/)
      healthy = field("reachable") == "true" && (field("inSync") == "true" && field("restriction") == "" || field("voter") == "false")
      complete = field("reachable") == "true" && field("lacksOldestMessages") != "true"
      print healthy ? "true" : "false", field("nodeId"), host[1], field("clientAddr"), field("voter"), complete ? "true" : "false"
      if (field("voter") == "true") surplus += field("reachable") == "true" ? 1 : -1
    }
    END { exit surplus <= 0 }' | sort
}

# client_addr POD: the port of a set that has left a pod is closed, so it takes that of any replica there.
client_addr() {
  local name
  for name in $(registered_sets); do members "$name" 2>/dev/null || true; done |
    awk -v pod="$1" -v addr="$1.${1%-*}:10911" '$1 == "true" && $3 == pod { addr = $4 } END { print addr }'
}

registered_sets() { mqadmin raftStatus --json | { grep -o '"set":"[^"]*"' || true; } | cut -d'"' -f4; }
is_ours() { [[ " $STATEFULSETS " = *" ${1%-*} "* ]]; }
leaves() { is_ours "$1" && [ "${1##*-}" -ge "$REPLICAS" ]; }

# keeps_majority SET: Kubernetes replaces the pods from the highest number down. It waits for each, but does not look at the lower ones.
# A set without a leader passes, because it has no majority to lose and the upgrade may be its repair.
keeps_majority() {
  local voters total healthy pod other_is_healthy other missing
  voters=$(members "$1" 2>/dev/null | awk '$5 == "true" { print $1, $3 }') || return 0
  total=$(wc -l <<<"$voters")
  while read -r healthy pod; do
    [ "$healthy" = true ] && is_ours "$pod" && ! leaves "$pod" || continue
    missing=()
    while read -r other_is_healthy other; do
      [ "$other_is_healthy" = false ] || continue
      [ "${other%-*}" = "${pod%-*}" ] && [ "${other##*-}" -gt "${pod##*-}" ] || missing+=("$other")
    done <<<"$voters"
    if [ ${#missing[@]} != 0 ] && [ $((total - ${#missing[@]} - 1)) -le $((total / 2)) ]; then
      echo "$1 would lose its majority while the pods are replaced. Down or lagging: ${missing[*]}"
      return 1
    fi
  done <<<"$voters"
}

all_keep_majority() {
  local name added code=0
  # mqadmin fails if one set does not respond, but it prints the others first.
  added=$(registered_sets 2>/dev/null) || true
  for name in $(tr ' ' '\n' <<<"$SETS $added" | sort -u); do keeps_majority "$name" || code=1; done
  return "$code"
}

# plan SET: the arguments of one mqadmin command a line. It fails if they would put the majority or the oldest messages at risk.
plan() {
  local all healthy id pod addr votes complete keeps_oldest=false free to n taken='' voters=0 staying=0 target steps=()
  all=$(members "$1") || { echo "$1 has no leader with a majority" >&2; return 1; }
  # Replicas that do not answer come first, so that each step keeps a majority.
  while read -r healthy id pod addr votes complete; do
    [ "$votes" = false ] || voters=$((voters + 1))
    if ! leaves "$pod"; then
      [ "$votes" = false ] || staying=$((staying + 1))
      [ "$complete" = false ] || keeps_oldest=true
      continue
    fi
    free=
    for ((n = REPLICAS - 1; n >= 0; n--)); do [[ "$all$taken" = *" ${pod%-*}-$n "* ]] || free=${pod%-*}-$n; done
    if [ -n "$free" ] && [ "$votes" = true ]; then
      to=$(client_addr "$free")
      mqadmin raftStatus -a "$to" >/dev/null || { echo "$free cannot take a replica of $1" >&2; return 1; }
      steps+=("moveReplica -y --set $1 --from $addr --to $to")
      taken+=" $free " staying=$((staying + 1)) keeps_oldest=true
    else
      steps+=("removeReplica -y --force -b $1 -r $id")
    fi
  done <<<"$all"
  while read -r healthy id pod addr votes _; do
    if [ ${#steps[@]} != 0 ] && [ "$healthy$votes" = falsetrue ] && ! leaves "$pod"; then
      echo "$1 needs $pod for its majority, and that replica is down or lags" >&2
      return 1
    fi
  done <<<"$all"
  # The set would refuse only the removal of the last copy, after the other steps.
  if [ ${#steps[@]} != 0 ] && [ "$keeps_oldest" = false ]; then
    echo "No remaining replica of $1 has the oldest messages: make room on their disks, and they fetch them" >&2
    return 1
  fi
  target=$(mqadmin raftStatus -b "$1" --json | sed -n 's/.*"wantedVoters":\([1-9]\).*/\1/p')
  if [[ " $SETS " = *" $1 "* ]]; then
    [ "${target:-$voters}" = "$VOTERS" ] || echo "updateBrokerConfig -b $1 -k raftReplicas -v $VOTERS"
  elif [ ${#steps[@]} != 0 ] && [ "${target:-0}" -gt "$staying" ]; then
    echo "updateBrokerConfig -b $1 -k raftReplicas -v $staying"
  fi
  [ ${#steps[@]} = 0 ] || printf '%s\n' "${steps[@]}"
}

plan_all() {
  local name added
  added=$(registered_sets) || return 1
  for name in $(tr ' ' '\n' <<<"$SETS $added" | sort -u); do plan "$name" || return 1; done
}

exists() { getent hosts "$1.${1%-*}" >/dev/null; }

# A pod that waits for a node has no name in DNS either. So the last pod counts as new only if the sets do not list it.
status=$(mqadmin raftStatus --json 2>/dev/null) || true
is_member() { [[ $status = *"\"peerAddr\":\"$1."* ]]; }
for name in $STATEFULSETS; do
  last=$name-$((REPLICAS - 1))
  if exists "$name-$REPLICAS" || exists "$name-$((REPLICAS + 1))"; then CHANGES=true; fi
  if ! exists "$last" && is_member "$name-0" && ! is_member "$last"; then CHANGES=true; fi
done

# A StatefulSet is named after the first set of its entry. With another first set, Helm would replace it by one with empty volumes.
for name in $SETS; do
  for pod in $(sed 's/"set":"/\n/g' <<<"$status" | grep "^$name\"" | grep -o '"peerAddr":"[^".]*' | cut -d'"' -f4); do
    [[ $pod = "$RELEASE"-* ]] && ! is_ours "$pod" || continue
    first=${pod%-*}
    echo "$name has a replica on $pod, whose StatefulSet would be deleted. Nothing was changed."
    echo "Keep ${first#"$RELEASE"-} as the first set of its entry in broker.sets."
    exit 1
  done
done

until [ "$WHILE_DEGRADED" = true ] || risks=$(all_keep_majority); do
  if [ "$SECONDS" -ge "$PATIENCE" ]; then
    echo "$risks"
    echo "Nothing was changed. Repair these replicas first. If this change is the repair, accept that the sets pause:"
    echo "upgrade with broker.upgradeWhileDegraded=true, or roll back with --no-hooks."
    exit 1
  fi
  sleep 3
done

give_up() {
  # An upgrade that is meant to repair the cluster must not need a healthy one.
  [ "$CHANGES" = true ] || { echo "No pod is added or removed: the upgrade goes on."; exit 0; }
  echo "$1"
  exit 1
}

until planned=$(plan_all); do
  [ "$CHANGES" = true ] && [ "$SECONDS" -lt "$PATIENCE" ] || give_up "The number of brokers cannot change now. Nothing was changed."
  sleep 3
done

# One step at a time. After a failure the rest is planned again, from the sets' present state.
run() {
  local step
  while read -r -a step; do
    [ ${#step[@]} != 0 ] || continue
    echo "mqadmin ${step[*]}"
    mqadmin "${step[@]}" </dev/null || return 1
  done <<<"$1"
}
for ((attempt = 1; ; attempt++)); do
  if { [ "$attempt" = 1 ] || planned=$(plan_all); } && run "$planned"; then break; fi
  [ "$attempt" -lt "$ATTEMPTS" ] || give_up "Not all steps were done, and no pod is removed. Run the upgrade again."
  sleep 3
done
echo "The sets fit $REPLICAS pods."
