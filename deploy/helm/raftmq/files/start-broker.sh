number=${HOSTNAME##*-} statefulset=${HOSTNAME%-*} store=${RAFTMQ_storePathRootDir:-$HOME/store}

# The list is made here, so that scaling restarts no pod. After `kubectl scale` a pod may lie beyond REPLICAS.
peers=
for ((n = 0; n < REPLICAS || n <= number; n++)); do peers+="${peers:+;}n$n-$statefulset-$n.$statefulset:10912"; done
export RAFTMQ_raftSelfId=${RAFTMQ_raftSelfId:-n$number} RAFTMQ_raftPeers=${RAFTMQ_raftPeers:-$peers}

# For work on the store while no broker has it open. It runs once, also if it fails.
if [ -f before-start ]; then
  mv before-start before-start.done
  bash -eux before-start.done
fi

# The volume of a pod that was scaled away holds replicas that no set takes back. Only the sets' leaders can tell.
# was_removed SET...: each of them has a leader, and does not count this pod as a member. A set that is down may have its only copy here.
was_removed() {
  local name
  for name in "$@"; do
    [[ $(timeout 3 mqadmin raftStatus -b "$name" --json 2>/dev/null) =~ ^.*\"set\":\"$name\".*$ ]] || return 1
    [[ ${BASH_REMATCH[0]} != *'"leaderId":0'* && ${BASH_REMATCH[0]} != *"\"peerAddr\":\"$HOSTNAME."* ]] || return 1
  done
}
# A set that `mqadmin removeSet` has retired has no leader that could tell.
in_use() { while read -r name; do [ -e "$store/sets/$name/set-removed" ] || echo "$name"; done; }
kept=$store.removed-$(date -u +%Y%m%dT%H%M%S)
set_aside() { # FOLDER TO
  mv "$1" "$2"
  echo "This pod was removed from the sets in $1, and joins them anew. The old files are in $kept: delete them to free the space."
}
if [ "$number" != 0 ] && [ "$RAFTMQ_raftPeers" = "$peers" ] && [ -d "$store" ]; then
  mapfile -t of_chart < <(tr ';' '\n' <<<"$SETS" | in_use)
  mapfile -t held < <(ls "$store/sets" 2>/dev/null | in_use)
  removed=()
  for name in "${of_chart[@]}"; do ! was_removed "$name" || removed+=("$name"); done
  if [ -n "${of_chart[*]}${held[*]}" ] && [ ${#removed[@]} = ${#of_chart[@]} ] && was_removed "${held[@]}"; then
    set_aside "$store" "$kept"
  else
    for name in "${removed[@]}"; do
      [ -d "$store/sets/$name" ] || continue
      mkdir -p "$kept"
      set_aside "$store/sets/$name" "$kept/$name"
    done
  fi
fi

exec raftmq-entrypoint mqbroker
