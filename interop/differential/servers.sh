# shellcheck shell=bash
# Sourced by run, after lib.sh and temp_dir: the servers of both sides. Each start sets $namesrv and $grpc.

port=${DIFFERENTIAL_PORT:-27911}
pids=()

# What the scenarios need of both sides. Level 17 is for retries that have to stay waiting.
settings=(enablePropertyFilter=true traceTopicEnable=true recallMessageEnable=true
  transactionTimeOut=3000 transactionCheckInterval=2000 transactionCheckMax=3
  'messageDelayLevel=1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1h 2s')

# User.java has the same super user.
inner='{"accessKey":"inner","secretKey":"password-of-inner"}'
secured=(authenticationEnabled=true authorizationEnabled=true "innerClientAuthenticationCredentials=$inner"
  'initAuthenticationUser={"username":"root","password":"password-of-root"}')

stop_servers() {
  kill_jobs "${pids[@]}"
  pids=()
  rm -rf "$TMP/servers"
}

wait_for() { # WHAT COMMAND...
  local deadline=$((SECONDS + 120))
  until "${@:2}"; do
    if ((SECONDS > deadline)) || ! kill -0 "${pids[-1]}" 2>/dev/null; then
      tail -n 20 "$TMP"/servers/*.log >&2
      die "gave up waiting for $1"
    fi
    sleep 0.2
  done
}

# The leaders move until each machine has one. A scenario must not meet such a move.
leaders_are_spread() {
  [ "$("$programs/mqadmin" clusterList -n "$namesrv" 2>/dev/null | awk '$3 == "0" { sub(/:.*/, "", $4); print $4 }' | sort -u | wc -l)" = 3 ]
}

start_raftmq() { # open | secured
  local hosts=(127.0.0.{1,2,3}:"$port") settings=("${settings[@]}") n
  [ "$1" = open ] || settings+=("${secured[@]}")
  mkdir -p "$TMP/servers"
  head -c 32 /dev/urandom | base64 >"$TMP/servers/peer.secret"
  # The last two settings keep a busy machine from moving the leader.
  for n in 0 1 2; do
    env -u NAMESRV_ADDR "$programs/mqbroker" --cluster "$(IFS=, && echo "${hosts[*]}")" --self "${hosts[n]}" --secret "$TMP/servers/peer.secret" \
      "storePathRootDir=$TMP/servers/store$n" mappedFileSizeCommitLog=33554432 grpcServerPort=0 consolePort=0 "${settings[@]}" \
      avoidSickMachines=false electionTimeoutMaxMs=3000 >"$TMP/servers/broker$n.log" 2>&1 &
    pids+=($!)
  done
  namesrv=127.0.0.1:$((port - 1035)) grpc=master
  wait_for "a leader on each machine" leaders_are_spread
}

java_server() { # VERSION NAME CLASS ARGS...
  local home=$TMP/servers/$2
  mkdir -p "$home/conf"
  env -u NAMESRV_ADDR ROCKETMQ_HOME="$home" "$JAVA" "${JAVA_OPENS[@]}" "${quick_java[@]}" -Xmx768m -Duser.home="$home" \
    -cp "$INTEROP_HOME/rocketmq-$1/*" "org.apache.rocketmq.$3" "${@:4}" >"$home.log" 2>&1 &
  pids+=($!)
}

# RocketMQ's proxy exits if it cannot create its system topic at the first attempt, as when a busy broker responds late.
start_proxy() { # VERSION
  local log=$TMP/servers/proxy.log _
  for _ in 1 2 3; do
    rm -f "$log"
    java_server "$1" proxy proxy.ProxyStartup -pc "$TMP/servers/proxy.json"
    wait_for "the proxy" grep -qsE 'startup successfully|create system broadcast topic' "$log"
    if grep -q 'startup successfully' "$log"; then return; fi
    wait "${pids[-1]}" || true
    unset 'pids[-1]'
  done
  die "the proxy cannot create its system topic: $(cat "$log")"
}

start_rocketmq() { # VERSION open | secured
  local dir=$TMP/servers settings=("${settings[@]}") auth=org.apache.rocketmq.auth proxy=org.apache.rocketmq.proxy.auth proxy_access=
  if [ "$2" = secured ]; then
    settings+=("${secured[@]}" "authenticationMetadataProvider=$auth.authentication.provider.LocalAuthenticationMetadataProvider"
      "authorizationMetadataProvider=$auth.authorization.provider.LocalAuthorizationMetadataProvider")
    printf -v proxy_access ', "%s": "%s"' authenticationEnabled true authorizationEnabled true enableAclRpcHookForClusterMode true \
      authenticationMetadataProvider "$proxy.ProxyAuthenticationMetadataProvider" \
      authorizationMetadataProvider "$proxy.ProxyAuthorizationMetadataProvider" innerClientAuthenticationCredentials "${inner//\"/\\\"}"
  fi
  mkdir -p "$dir"
  namesrv=127.0.0.1:$((port - 1035)) grpc=127.0.0.1:$((port + 70))
  printf '%s\n' "listenPort=${namesrv#*:}" bindAddress=127.0.0.1 >"$dir/namesrv.conf"
  # The last line keeps a busy machine from refusing sends, and from checking transactions that have ended.
  printf '%s\n' "${settings[@]}" brokerName=broker-a brokerIP1=127.0.0.1 brokerIP2=127.0.0.1 bindAddress=127.0.0.1 "listenPort=$port" \
    "haListenPort=$((port + 1))" "namesrvAddr=$namesrv" "storePathRootDir=$dir/store" mappedFileSizeCommitLog=33554432 mappedFileSizeConsumeQueue=60000 \
    brokerFastFailureEnable=false osPageCacheBusyTimeOutMills=20000 transactionOpBatchInterval=100 >"$dir/broker.conf"
  printf '{"rocketMQClusterName": "DefaultCluster", "namesrvAddr": "%s", "grpcServerPort": %s, "remotingListenPort": %s,
    "transactionHeartbeatPeriodSecond": 1%s}\n' \
    "$namesrv" "${grpc#*:}" $((port + 69)) "$proxy_access" >"$dir/proxy.json"
  java_server "$1" namesrv namesrv.NamesrvStartup -c "$dir/namesrv.conf"
  wait_for "the name server" port_open "$namesrv"
  java_server "$1" broker broker.BrokerStartup -c "$dir/broker.conf"
  wait_for "the broker" grep -qs 'boot success' "$dir/broker.log"
  start_proxy "$1"
}
