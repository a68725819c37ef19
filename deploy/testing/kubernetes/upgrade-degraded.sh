# shellcheck shell=bash
# The hook refuses an upgrade while pod 0 is down. With broker.upgradeWhileDegraded the upgrade runs, and no message is lost.
install
start_load
hold "$BROKERS-0"
before=$(pod_field "$BROKERS-2" .metadata.uid)
refused 'pre-upgrade hooks failed' upgrade --set broker.podAnnotations.round=two
prints "Down or lagging: $BROKERS-0" kubectl logs "job/$RELEASE-scale"
progress
same "$before" "$(pod_field "$BROKERS-2" .metadata.uid)"

# The upgrade replaces the held pod last, and its successor starts normally.
prints 'WARNING: with broker.upgradeWhileDegraded' upgrade --set broker.podAnnotations.round=two,broker.upgradeWhileDegraded=true
healthy
is_replaced "$BROKERS-2" "$before"
finish_load
