# shellcheck shell=bash
# A store that is mounted where the broker does not use it: a new store elsewhere is refused, and an existing one starts with a warning
broker=(mqbroker --standalone "$SMALL_SEGMENTS")
# The timeout ends a broker that should not have started.
run() { docker run --rm --network none --timeout 20 "$@"; }
no_start() { # TEXT DOCKER_ARGUMENT...
  local status=0 output
  output=$(run "${@:2}" 2>&1) || status=$?
  [ "$status" = 78 ] && [[ $output = *"$1"* ]] || die "expected status 78 and \"$1\" from ${*:2}, got $status: $output"
}
start() { # DOCKER_ARGUMENT...
  docker run -d --name broker --network none "$@"
  eventually 120 "the start of $*" prints 'boot success' docker logs broker
}
stop() { docker stop -t 60 broker && docker rm broker; }
admin() { docker exec broker mqadmin "$@"; }
starts_silently() {
  start "$@"
  same '' "$(docker logs broker 2>&1 | grep '^raftmq:')"
  docker rm -f -t 0 broker
}
folder() { rm -rf "$1" && mkdir -m 777 "$1"; }

folder mounted
for path in /root/store /root /opt/store /opt/rocketmq/store /opt/rocketmq-4.4.0/store /tmp/rmqstore '/my data/store' /home/rocketmq/store/commitlog; do
  no_start "does not use the mount $path," -v "$PWD/mounted:$path" raftmq:1.1.0 sh "${broker[@]}"
done
no_start 'the mount /root/store,' --user 0 -v "$PWD/mounted:/root/store" raftmq:1.1.0 "${broker[@]}"
no_start 'the mount /opt/store,' -v "$PWD/mounted:/opt/store" raftmq:1.1.0 sh -c "./${broker[*]}"
# A file overrides the variable, and its store may be on no mount at all.
echo storePathRootDir=/tmp/rmqstore/node00 >broker.conf
with_file=(-v "$PWD/broker.conf:/etc/broker.conf" raftmq:1.1.0 "${broker[@]}" -c /etc/broker.conf)
no_start 'store in /tmp/rmqstore/node00' -v "$PWD/mounted:/home/rocketmq/store" "${with_file[@]}"
no_start 'the mount /data,' -v "$PWD/mounted:/data" -e RAFTMQ_storePathRootDir=/data "${with_file[@]}"
no_start 'the mount /root/store,' -v "$PWD/mounted:/root/store" raftmq:1.1.0 sh mqproxy -pm local
echo '{ "proxyMode": "LOCAL", "brokerConfigPath": "/etc/broker.conf" }' >proxy.json
no_start 'store in /tmp/rmqstore/node00' -v "$PWD/mounted:/root/store" -v "$PWD/broker.conf:/etc/broker.conf" -v "$PWD/proxy.json:/etc/proxy.json" \
  raftmq:1.1.0 sh mqproxy -pc /etc/proxy.json
same '' "$(ls mounted)"

# A pod's `command` replaces the entrypoint, as in RocketMQ's own manifests.
pod=(-v "$PWD/mounted:/home/rocketmq/store" --entrypoint sh raftmq:1.1.0 "${broker[@]}")
no_start 'storePathRootDir=/home/rocketmq/store' "${pod[@]}"
starts_silently "${pod[@]}" storePathRootDir=/home/rocketmq/store
# That folder now holds a store, so it counts under any name.
no_start 'the mount /data,' -v "$PWD/mounted:/data" raftmq:1.1.0 "${broker[@]}"
starts_silently -v "$PWD/mounted:/root/store:ro" raftmq:1.1.0 "${broker[@]}"

folder mounted
starts_silently -v "$PWD/mounted:/opt/store" -e JAVA_OPT_EXT=-Duser.home=/opt raftmq:1.1.0 "${broker[@]}"
[ -n "$(ls mounted)" ]
folder mounted
starts_silently -v "$PWD/mounted:/backup/store" -e RAFTMQ_tieredStoreUrl=file:///backup/store raftmq:1.1.0 "${broker[@]}"
folder mounted
starts_silently -v "$PWD/mounted:/root/store" raftmq:1.1.0 sh mqnamesrv
for option in -p -m --check --version; do run -v "$PWD/mounted:/root/store" raftmq:1.1.0 "${broker[@]}" $option >/dev/null; done
# Some compose files mount a folder at each of the usual paths.
folder second
start -v "$PWD/mounted:/root/store" -v "$PWD/second:/home/rocketmq/store" raftmq:1.1.0 "${broker[@]}"
prints 'warning: the broker does not use the mount /root/store,' docker logs broker
docker rm -f -t 0 broker

# Release 1.0.0 put the messages of such a container into the image's volume. Compose hands that volume to the next container.
volume=(-v messages:/var/lib/raftmq -e RAFTMQ_drainTimeout=0)
has_message() { eventually 60 "the message" prints precious admin printMsg -t orders; }
start "${volume[@]}" raftmq:1.1.0 "${broker[@]}"
eventually 60 "the topic" prints success admin updateTopic -c DefaultCluster -t orders
eventually 60 "the send" prints SEND_OK admin sendMessage -t orders -p precious
stop
start "${volume[@]}" -v "$PWD/mounted:/root/store" raftmq:1.1.0 "${broker[@]}"
prints 'warning: the broker does not use the mount /root/store,' docker logs broker
has_message
docker stop -t 60 broker
# The warning's remedy. Without its first step, the mount would hide the messages.
no_start 'messages in /var/lib/raftmq/store' "${volume[@]}" -v "$PWD/mounted:/home/rocketmq/store" raftmq:1.1.0 "${broker[@]}"
docker cp broker:/var/lib/raftmq/store/. mounted
chown -R 10001 mounted
docker rm broker
start "${volume[@]}" -v "$PWD/mounted:/home/rocketmq/store" raftmq:1.1.0 "${broker[@]}" storePathRootDir=/home/rocketmq/store
has_message
eventually 120 "the health check" is_healthy broker
